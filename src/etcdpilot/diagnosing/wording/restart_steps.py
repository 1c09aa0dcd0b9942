"""Words how members get to run with edited files, in the commands of whatever manages them."""

__lazy_modules__ = ["etcdpilot.model.spec.containers", "etcdpilot.model.state.installed"]

from collections.abc import Iterable, Sequence

from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.edits import FileEdit, MemberEdit
from etcdpilot.model.facts import Fix
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.spec.managers import Manager
from etcdpilot.model.state.installed import InstalledMember


def rolling_change(members: Sequence[InstalledMember], change: Fix) -> Fix:
    """Word a change of members that work: its edits, and their restart, once for all of them."""
    first = members[0]
    if first.engine or first.manager.is_outside_systemd:
        restarts = (
            with_edits(each.manager, change.facts.about(each).edits).on(each.name)
            for each in members
        )
        return Fix(change, "Then, one at a time:", *restarts)
    if not first.log.unit:
        pace = instruct("Change one member at a time. The kubelet restarts it.", Act.RESTART)
        return Fix(pace, change)
    restart = Command.shell(
        "systemctl daemon-reload && systemctl restart {}", first.log.unit
    ).doing(Act.RESTART)
    return Fix(change, "Then restart, one member at a time:", restart)


def with_edits(manager: Manager, edits: Iterable[MemberEdit]) -> Remedy:
    """Word how a member gets to run with its edited files.

    A container without a Compose file gets its exact `docker run`, if all of that is known.
    """
    steps = manager.with_changes
    if not isinstance(manager, Engine) or manager.service or manager.unkept:
        return steps
    command = recreation(manager, [each for each in edits if isinstance(each, FileEdit)])
    return Remedy(command, *steps.lines()[1:]) if command else steps


def recreation(engine: Engine, edits: Sequence[FileEdit]) -> Command | None:
    """Return the command that creates a container again, if it changes nothing but these edits."""
    from etcdpilot.rendering.container_runs import run_arguments

    if engine.service:
        return engine.up if engine.is_reproduced else None
    if not (engine.is_reproduced and edits):
        return None
    removal = (
        engine.on_its_image(engine.stop)
        .plus("&& {} rm {}", engine.program, engine.unit)
        .doing(Act.RESTART)
    )
    arguments = run_arguments(edits[-1].after)
    return removal.plus("&& {} run -d --name {} {}", engine.program, engine.unit, arguments)
