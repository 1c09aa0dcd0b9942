"""Protects the keys of etcd's v2 API in upgrades."""

from collections.abc import Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.v2_api import (
    COST_OF_DEFAULT,
    COST_OF_REMOVAL,
    REMOVED,
    loses_v2,
    serves_v2,
)
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import Directory
from etcdpilot.planning.checks.last_runs import releases
from etcdpilot.rendering.process_options import options_in_force


def serving_v2(inputs: PlanningInput) -> tuple[str, ...]:
    """Name the cluster file's members that serve the v2 API.

    For a running member the options of its process decide, for any other those in the cluster file.
    Without `enable-v2`, the default of its release counts.
    """
    now = releases(inputs)
    serving = []
    for member in inputs.wanted.members:
        host = inputs.observed.reachable.get(member.name)
        options = options_in_force(host) if host and host.runs else dict(member.options)
        if serves_v2(options, now.get(member.name)):
            serving.append(member.name)
    return tuple(serving)


def v2_refusals(inputs: PlanningInput, target: Version) -> Iterator[Refusal]:
    """Refuse an upgrade that would remove or silently turn off a v2 API which is in use.

    The API is on by default up to 3.3, off by default in 3.4 and 3.5, and gone in 3.6.
    """
    now, serving = releases(inputs), serving_v2(inputs)
    older = tuple(name for name in serving if name in now and now[name].line < REMOVED)
    if older and target.line >= REMOVED:
        source = inputs.wanted.source
        directory = source.path if isinstance(source, Directory) else None
        yield Refusal(
            f"etcd {target} has no v2 API, but it is enabled on {listed(older)}.",
            COST_OF_REMOVAL,
            Remedy(
                f"Set the cluster file back to etcd {now[older[0]]} with `enable-v2: true`, if it differs. Then this "
                "command says how to move the v2 keys, and turns the API off:",
                Command("upgrade {}", target).option("--etcd-dir", directory),
            ),
            "I20",
        )
        return
    losing = tuple(
        name
        for name in older
        if loses_v2(dict(inputs.wanted.member(name).options), now[name], target)
    )
    if losing:
        yield Refusal(
            f"The upgrade to etcd {target} would turn off the v2 API of {listed(losing)}.",
            COST_OF_DEFAULT,
            Remedy(
                "Set `enable-v2: true` under etcd.options in the cluster file. If no client uses the v2 API, set "
                "`enable-v2: false`. Then run:",
                Command("apply"),
            ),
            "I19",
        )
