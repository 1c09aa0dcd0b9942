"""How containers are classified, and when their volumes are changed without a question."""

from contextlib import nullcontext
from copy import replace
from unittest.mock import AsyncMock, MagicMock, Mock, patch

from etcdpilot.hosts.data_directory.member_data import BLOCKER
from etcdpilot.model.advice import Remedy
from etcdpilot.model.consent import Consent
from etcdpilot.model.edits import FileEdit, ServiceEdit
from etcdpilot.model.etcd.answers import Header
from etcdpilot.model.next_step import Repair
from etcdpilot.model.repair_picture import Cure, Data, Move
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.staged_data import SwapState
from etcdpilot.model.state.installed import HostInspection
from etcdpilot.planning.repair.classifier import with_wishes
from etcdpilot.workflows.repair.foreign import foreign_members, volume_members
from etcdpilot.workflows.repair.foreign.container_repair import ContainerMembers, volumes_of
from etcdpilot.workflows.repair.moves import steps_for
from etcdpilot.workflows.repair.platform_choice import foreign_platform
from etcdpilot.workflows.repair.rebuild.site import PeerUrls
from etcdpilot.workflows.repair.repair_interface import Attempts
from tests.unit.doctor_evidence import NO_LEADER, cluster_evidence, dead, member
from tests.unit.start_evidence import all_down, one_down, seen
from tests.unit.tables import cases
from tests.unit.workflows.repair.broken_clusters import (
    M2,
    WIPED,
    after,
    cluster_of,
    copy_of,
    diagnosed,
    fault,
    installed,
    outcome,
    picture,
    removed,
    three,
)
from tests.unit.workflows.repair.runs import unattended

DOCKER = Engine()
STOPPED, EMPTIED = seen(2), seen(2, data=WIPED)
BLOCKED = (installed(1, DOCKER), installed(2, DOCKER, files=[BLOCKER]), installed(3, DOCKER))
REJOIN = Move(Cure.REJOIN, ("m2",))


async def containers(evidence, *findings, attempts=None, stamp="", run=None):
    evidence = replace(evidence, installed=evidence.installed or three(DOCKER))
    diagnosis = diagnosed(evidence, *findings)
    states = {"m1": SwapState((), stamp, bool(stamp), False)}
    with patch(
        "etcdpilot.workflows.repair.foreign.container_repair.look", AsyncMock(return_value=states)
    ):
        platform = await foreign_platform(
            cluster_of(evidence), diagnosis, attempts or Attempts(), run
        )
    assert isinstance(platform, ContainerMembers)
    return platform


def ways_of(platform, move, seen_as=None):
    ways = steps_for(move, seen_as or platform.picture, platform)
    return ["unasked" if isinstance(each, Repair) else outcome(each) for each in ways]


@cases(
    "second, names",
    {
        "a container with a volume": (installed(2, DOCKER), ["m1", "m2"]),
        "a stop removes it": (installed(2, Engine(is_lasting=False)), ["m1"]),
        "its data is guessed": (replace(installed(2, DOCKER), is_data_guessed=True), ["m1"]),
        "it shares its data": (
            replace(installed(2, DOCKER), data_on_host=("/var/lib/etcd",) * 2),
            ["m1"],
        ),
        "it has the same name": (installed(2, DOCKER, {"name": "m1"}), None),
        "a unit": (installed(2), None),
    },
)
def test_only_containers_with_a_volume_and_a_name_of_their_own_are_rebuilt(second, names):
    assert (list(volumes_of([installed(1, DOCKER), second])) or None) == names


@cases(
    "evidence, findings, names",
    {
        "one is stopped": (one_down(STOPPED), [], []),
        "a rejoin was interrupted": (one_down(STOPPED, installed=BLOCKED), [], ["m2"]),
        "no container, beside a quorum": (
            cluster_evidence(dead(2), installed=BLOCKED[::2]),
            [],
            [],
        ),
        "all are stopped": (all_down(seen(1), STOPPED, seen(3)), [], []),
        "one is empty": (all_down(seen(1), EMPTIED, seen(3)), [], ["m2"]),
        "one is blocked": (all_down(seen(1), STOPPED, seen(3), installed=BLOCKED), [], ["m2"]),
        "all are new": (all_down(*(seen(n, data=WIPED) for n in (1, 2, 3))), [], []),
        "no container": (all_down(seen(1), STOPPED, installed=three(DOCKER)[:2]), [], ["m3"]),
        "no container, but a start to try": (
            all_down(seen(1), STOPPED, installed=three(DOCKER)[:2]),
            [fault("CLU-004", ServiceEdit(M2, "etcd"))],
            [],
        ),
    },
)
async def test_which_containers_count_as_without_data(evidence, findings, names):
    platform = await containers(evidence, *findings)
    assert list(platform.picture.names(lambda each: each.data is Data.UNUSABLE)) == names


@cases(
    "evidence, seen_as, attempts, expected",
    {
        "an empty voter": (one_down(EMPTIED), "DOWN UNUSABLE", None, ["unasked"]),
        "a learner": (one_down(STOPPED), "DOWN UNUSABLE LEARNER", None, ["unasked"]),
        "removed and empty": (removed(EMPTIED), "DOWN UNUSABLE OUT", None, ["--accept-guess"]),
        "removed, with data": (removed(STOPPED), "DOWN UNUSABLE OUT", None, ["--accept-data-loss"]),
        "removed and given up": (removed(STOPPED), "DOWN GIVEN_UP OUT", None, ["unasked"]),
        "removed by this run": (
            removed(STOPPED),
            "DOWN UNUSABLE OUT",
            after(Cure.REMOVE),
            ["unasked"],
        ),
        "removed by an interrupted run": (
            replace(removed(STOPPED), installed=BLOCKED),
            "DOWN UNUSABLE OUT",
            None,
            ["unasked"],
        ),
        "rejoined in vain": (one_down(EMPTIED), "DOWN UNUSABLE", after(Cure.REJOIN), []),
    },
)
async def test_yes_brings_back_no_container_that_somebody_has_removed(
    evidence, seen_as, attempts, expected
):
    platform = await containers(evidence, attempts=attempts)
    assert ways_of(platform, REJOIN, picture(m2=seen_as)) == expected


@cases(
    "hosts, findings",
    {
        "a separate WAL": (three(DOCKER, options={"wal-dir": "/wal"}), []),
        "force-new-cluster": (three(DOCKER, options={"force-new-cluster": "True"}), []),
        "a wrong option": (
            three(DOCKER),
            [fault("CLU-035", FileEdit(M2, "/compose.yaml", "a", "b"))],
        ),
        "no container": (three(DOCKER)[::2], []),
    },
)
async def test_no_container_is_emptied_that_could_not_rejoin(hosts, findings):
    assert ways_of(await containers(one_down(EMPTIED, installed=hosts), *findings), REJOIN) == []


@cases(
    "second, seen_as, expected",
    {
        "it follows the same leader": (member(2), "WORKS GIVEN_UP", ["unasked"]),
        "it leads itself": (member(2, status={"leader": 2}), "WORKS GIVEN_UP", []),
        "it is stopped": (dead(2), "DOWN GIVEN_UP", ["unasked"]),
        "it is no rival": (member(2, read=NO_LEADER), "DOWN UNUSABLE", ["unasked"]),
    },
)
async def test_a_container_that_accepts_writes_of_its_own_does_not_rejoin(
    second, seen_as, expected
):
    platform = await containers(cluster_evidence(second))
    assert ways_of(platform, REJOIN, picture(m2=seen_as)) == expected


@cases(
    "third, findings, stamp, is_offered",
    {
        "all have volumes": (DOCKER, [fault()], "", True),
        "one cannot be stopped": (Engine(is_lasting=False), [], "", False),
        "all have moved": (DOCKER, [fault(), fault("CLU-028", where="cluster")], "", True),
        "a rebuild must be finished": (DOCKER, [], "stamp", False),
    },
)
async def test_a_rebuild_needs_all_containers(third, findings, stamp, is_offered):
    evidence = all_down(seen(1), installed=(*three(DOCKER)[:2], installed(3, third)))
    platform = await containers(evidence, *findings, stamp=stamp)
    assert bool(ways_of(platform, Move(Cure.REBUILD))) is is_offered
    assert (platform.site_for(unattended()).rules.peer_urls is PeerUrls.OPTIONS) == any(
        each.rule == "CLU-028" for each in findings
    )


@cases(
    "seen_as, fate, options, given_up",
    {
        "named": (picture(m2="DOWN UNUSABLE"), Relation.UNKNOWN, "--member m2", ("m1", "m3")),
        "it differs": (picture(m2="DOWN UNUSABLE"), Relation.DIFFERS, "--member m2", ("m1", "m3")),
        "others have its writes": (
            picture(m2="DOWN UNUSABLE"),
            Relation.CONTAINS,
            "--member m2",
            (),
        ),
        "another is named": (picture(m2="DOWN UNUSABLE"), Relation.UNKNOWN, "--member m1", ()),
        "it can start": (picture(m2="DOWN UNKNOWN"), Relation.UNKNOWN, "--member m2", ()),
        "no quorum": (picture("DOWN SOUND", "DOWN UNUSABLE"), Relation.UNKNOWN, "--member m2", ()),
        "the table will ask": (
            picture(m2="DOWN UNUSABLE", histories=(("m1",), ("m2",))),
            Relation.DIFFERS,
            "--member m2",
            (),
        ),
    },
)
async def test_a_quorum_is_given_up_only_for_the_named_member(seen_as, fate, options, given_up):
    evidence = one_down(STOPPED, copies=(copy_of(2, fate),))
    platform = await containers(evidence, run=unattended(options))
    assert (
        with_wishes(seen_as, platform.diagnosis, platform.wishes, platform.facts).names(
            lambda each: each.data is Data.GIVEN_UP
        )
        == given_up
    )


@cases(
    "before, now, is_needed",
    {
        "still no quorum": (all_down(), all_down(), True),
        "the quorum is back": (all_down(), one_down(STOPPED), False),
        "the user has given up the quorum": (one_down(STOPPED), one_down(STOPPED), True),
    },
)
async def test_a_cluster_that_has_recovered_is_not_rebuilt(monkeypatch, before, now, is_needed):
    monkeypatch.setattr(foreign_members, "open_endpoints", lambda _: nullcontext())
    monkeypatch.setattr(foreign_members, "is_leaderless_minority", AsyncMock(return_value=False))
    monkeypatch.setattr(foreign_members, "look_at_members", AsyncMock(return_value=now))
    platform = await containers(before)
    assert await platform.needs_rebuild(unattended(), None) is is_needed


@cases(
    "first, leaving, helper",
    {
        "the first": (member(1), "m3", "m1"),
        "not the one that leaves": (member(1), "m1", "m2"),
        "not one without a quorum": (member(1, read=NO_LEADER), "m3", "m2"),
        "not one of another cluster": (
            member(1, status={"header": Header(0xC2, 1, 1, 1)}),
            "m3",
            "m2",
        ),
    },
)
async def test_a_rejoin_goes_through_a_member_of_the_quorum(first, leaving, helper):
    platform = await containers(cluster_evidence(first))
    assert platform.quorum_of(opened(), leaving)[0].name == helper


def opened():
    endpoints = dict.fromkeys(("m1", "m2", "m3"))
    return MagicMock(**{"identity.cluster_id": "c1", "connection.endpoints": endpoints})


@cases(
    "keeps, is_given_up",
    {
        "no choice": ((), False),
        "its own history": (("m1", "m2"), False),
        "another history": (("m1",), True),
    },
)
async def test_a_rejoin_gives_up_a_voter_only_by_choice(monkeypatch, keeps, is_given_up):
    monkeypatch.setattr(volume_members, "with_newcomer", Mock())
    monkeypatch.setattr(volume_members, "look", AsyncMock())
    monkeypatch.setattr(volume_members, "volume_plan", Mock())
    platform = await containers(one_down(EMPTIED))
    repair = Repair(fault(), Remedy(), consent=Consent(keeps), move=REJOIN)
    await platform.plan_rejoin(repair, opened())
    planned = volume_members.volume_plan.call_args
    assert planned.kwargs["is_given_up"] is is_given_up
    assert planned.args[1].through == ("m1", "m3")  # the second may accept what the first refuses


async def test_only_members_without_a_quorum_lose_their_grace_period():
    assert (await containers(all_down())).may_be_killed
    assert not (await containers(one_down(STOPPED))).may_be_killed


@cases(
    "in_files, in_process, is_killed",
    {
        "the default": ("0", "0s", True),
        "its files delay commits": ("1h", "", False),
        "only its process does": ("", "1h", False),
    },
)
async def test_a_member_with_unsaved_writes_is_not_killed(in_files, in_process, is_killed):
    third = installed(3, DOCKER, {"backend-batch-interval": in_files})
    third = replace(third, seen=HostInspection(running={"backend-batch-interval": in_process}))
    platform = await containers(all_down(installed=(*three(DOCKER)[:2], third)))
    assert platform.may_be_killed is is_killed


async def test_no_container_is_rebuilt_while_a_disk_is_not_mounted():
    platform = await containers(one_down(seen(2, unmounted="/var")), fault("DATA-021"))
    assert ways_of(platform, Move(Cure.REBUILD))[0] == "a person"
