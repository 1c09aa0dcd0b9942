"""Builds runs of `repair`, with and without a person who answers."""

from contextlib import AsyncExitStack
from unittest.mock import AsyncMock, MagicMock, Mock

from etcdpilot.applying.volume_rejoin import VolumeRejoin
from etcdpilot.model.errors import Refused
from etcdpilot.model.steps.member_steps import AwaitVote
from etcdpilot.workflows.repair.managed_members import ManagedMembers
from etcdpilot.workflows.repair.moves import steps_for
from etcdpilot.workflows.repair.platform_choice import foreign_platform
from etcdpilot.workflows.repair.rebuild.left_out_watch import LeftOutWatch
from etcdpilot.workflows.repair.rebuild.preparation import Preparation, source_chooser
from etcdpilot.workflows.repair.rebuild.survivor_files import SurvivorFiles
from etcdpilot.workflows.repair.repair_interface import Attempts, RepairRun
from etcdpilot.workflows.repair.step_finder import next_step_of
from tests.unit.workflows.repair.broken_clusters import outcome


def unattended(options="", **changes):
    """Return a run with `--yes`, these options, and no terminal."""

    def refuse(question, given):
        raise Refused(question.text, code=question.code)

    given = [tuple(f"--{each}".split()) for each in options.split("--")[1:]]
    return RepairRun(Mock(ask=Mock(side_effect=refuse)), given, Mock(), **changes)


def attended(options="", **changes):
    """Return a run whose user takes the last answer of each question."""
    run = unattended(options, **changes)
    run.user.ask.side_effect = lambda question, given: question.answers[-1]
    return run


def asked(run):
    """Name the options that would have answered each question of the run."""
    return [outcome(call.args[0]) for call in run.user.ask.call_args_list]


def preparation_of(site, run, repair, work):
    """Return the preparation of a rebuild in place that reads into the folder `work`."""
    files = SurvivorFiles(site, run, work, AsyncExitStack(), repair.stops_quorum)
    return Preparation(site, run, repair, files, source_chooser(run, repair), LeftOutWatch(site))


async def wait_for_unstarted(volume):
    """Take the last step of a rejoin, for a learner that never starts."""
    learner = Mock(id=7, is_learner=True)
    learner.name = ""
    context = MagicMock(volumes={"m": volume}, added={"m": Mock(member=learner)}, clock=AsyncMock())
    context.connection.client_of().cluster.list = AsyncMock(return_value=Mock(members=[learner]))
    await VolumeRejoin(AwaitVote("m", ("other",)), context).carry_out()


async def foreign_next_step(cluster, diagnosis, attempts, run=None):
    platform = await foreign_platform(cluster, diagnosis, attempts, run)
    return platform, await next_step_of(platform, run)


class PicturedMembers(ManagedMembers):
    """Has the picture that a test gives it."""

    picture = None


def managed(diagnosis, picture, operations=(), **changes):
    """Return the platform of a cluster file, for a diagnosis that has the planner's input."""
    wanted = diagnosis.inputs.wanted
    cluster, context = Mock(wanted=wanted, owns_configuration=True), Mock(wanted=wanted)
    platform = PicturedMembers(
        cluster, diagnosis, Attempts(), operations, goal=Mock(), context=context, **changes
    )
    platform.picture = picture
    return platform


def ways_of(platform, move, picture):
    return steps_for(move, picture, platform)
