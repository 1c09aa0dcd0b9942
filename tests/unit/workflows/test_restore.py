"""A restore on a simulated cluster. After an interruption at any step, the next run plans exactly
the remaining steps."""

from __future__ import annotations

import asyncio
import errno
from copy import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdpilot.applying.engine import carry_out
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.store_interface import StoreFailed
from etcdpilot.cli.backup.drill import record_success
from etcdpilot.diagnosing.database.returned_member_rules import returned_members
from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api.range_pages import Ranges
from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.event_records import record_name, record_value
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.member_refs import earlier
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.clearance import Clearance
from etcdpilot.model.reports.copies import Salvaged
from etcdpilot.model.reports.evidence import NOT_ASKED, ClusterEvidence
from etcdpilot.model.reports.salvaged_copies import (
    losses,
    may_be_base,
)
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.staged_data import NewMemberData
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import ReturnedMember
from etcdpilot.model.state.restore_record import (
    LogEnd,
    Programs,
    ReplacedCluster,
    RestoreSource,
    can_bump,
)
from etcdpilot.model.steps.restore_steps import (
    KeepDeletedFiles,
    PrepareData,
    ProveRestored,
    SwitchToRestoredCluster,
)
from etcdpilot.model.steps.steps import InstallBinaries, MoveDataAside, StartMembers
from etcdpilot.observing.keys import snapshot_comparison
from etcdpilot.planning.commands.apply import plan as apply_plan
from etcdpilot.planning.commands.restore import restore_plan
from etcdpilot.state.records import IDENTITY, Identity
from etcdpilot.state.restores import note_restore, recovery_folder
from etcdpilot.workflows.backup import restore_plans
from etcdpilot.workflows.backup.member_salvage import MemberSalvage, SalvageTerms
from etcdpilot.workflows.backup.recovery import QuorumRecovery
from etcdpilot.workflows.backup.restore_plans import (
    RestoreOptions,
    settle,
    with_interrupted_options,
)
from etcdpilot.workflows.backup.snapshot_restore import SnapshotRestore
from etcdpilot.workflows.backup.survivors import (
    SalvageRequest,
    discard_copies,
)
from lab.support.extent import examples
from tests.support.doubles.scenario import Scenario
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.support.states import writing
from tests.unit.backups.sample_manifest import MANIFEST, TAKEN
from tests.unit.data_copies import changed, salvaged
from tests.unit.doctor_evidence import NOTHING_TO_DO
from tests.unit.workflows.sample_restore import SOURCE, restore_of


def plain(names: str) -> ClusterSpec:
    scenario = Scenario()
    scenario.names = tuple(names)
    return scenario.wanted()


def stopping(restore):
    """Return the restore as it is recorded just before its first stop."""
    return replace(restore, replaced=ReplacedCluster("old", "1", ()))


def begun(names: str = "abc", *, built: bool = True) -> SimulatedCluster:
    cluster = SimulatedCluster(plain(names))
    if built:
        asyncio.run(carried_out(cluster, cluster.plan()))
    cluster.restore = restore_of(cluster)
    return cluster


def plan(cluster: SimulatedCluster) -> Plan:
    assert cluster.restore is not None
    return restore_plan(cluster.inputs(), cluster.restore)


async def carried_out(cluster: SimulatedCluster, agreed: Plan) -> None:
    async for _ in carry_out(agreed, cluster):
        pass


def is_restored(cluster: SimulatedCluster) -> None:
    assert cluster.restore is not None
    assert dict(cluster.membership_now().states) == dict.fromkeys(
        cluster.restore.members, MemberState.VOTING
    )
    assert all(
        cluster.hosts[name].data == cluster.restored_id(name) for name in cluster.restore.members
    )


@pytest.mark.parametrize("built", [True, False])
def test_a_restore_works_on_a_running_cluster_and_on_new_hosts(built: bool) -> None:
    cluster = begun(built=built)
    agreed = plan(cluster)
    assert not agreed.refusals
    asyncio.run(carried_out(cluster, agreed))
    is_restored(cluster)
    assert [type(each.step).__name__ for each in plan(cluster).steps] == ["ProveRestored"]


@pytest.mark.parametrize("names", ["abc", "cab"])
def test_a_restore_leaves_nothing_to_apply_in_any_order_of_the_members(names: str) -> None:
    cluster = begun(names)
    asyncio.run(carried_out(cluster, plan(cluster)))
    following = cluster.plan()
    assert not following.steps and not following.refusals


def test_a_restore_says_how_to_free_hosts_that_the_cluster_file_has_exchanged() -> None:
    """No plan stops the old members there."""
    cluster = begun()
    inputs = cluster.inputs()
    a, b, _ = inputs.wanted.members
    wanted = replace(inputs.wanted, before=(replace(a, host="old-host"), b))
    warnings = restore_plan(replace(inputs, wanted=wanted), cluster.restore).warnings
    (advice,) = (each for each in warnings if "etcdpilot destroy" in str(each))
    assert str(advice).endswith("--only-host old-host")

    back = (ReturnedMember(earlier("a"), "1f"),)
    (finding,) = returned_members(ClusterEvidence("dev", inputs.now, (), NOT_ASKED, returned=back))
    assert str(finding.remedy).endswith("etcdpilot destroy --only-host HOST")


@settings(deadline=None, max_examples=examples(40))
@given(
    names=st.sampled_from(["a", "abc", "abcde"]),
    built=st.booleans(),
    down=st.sets(st.sampled_from("abcde")),
    cuts=st.lists(st.tuples(st.integers(0, 12), st.booleans()), max_size=4),
)
def test_a_restore_interrupted_at_any_step_continues_with_the_remaining_steps(
    names, built, down, cuts
) -> None:
    cluster = begun(names, built=built)
    for name in down & set(names):
        cluster.dies(name)
    for after, response_lost in cuts:
        agreed = plan(cluster)
        cluster.cut_after, cluster.response_lost = len(cluster.taken) + after, response_lost
        done = len(cluster.taken)
        try:
            asyncio.run(carried_out(cluster, agreed))
        except ClusterFailed:
            rest = [each.step for each in agreed.steps[len(cluster.taken) - done :]]
            cluster.mend()
            left = [each.step for each in plan(cluster).steps]
            assert left[len(left) - len(rest) :] == rest
        cluster.mend()
    asyncio.run(carried_out(cluster, plan(cluster)))
    is_restored(cluster)


@settings(deadline=None, max_examples=examples(40))
@given(when=st.integers(1, 8), who=st.sampled_from("abc"))
def test_an_old_member_that_starts_during_a_restore_is_stopped_again(when, who) -> None:
    """When a host restarts, its service starts again. A member with the old data must not keep
    running."""
    cluster = begun()
    agreed = plan(cluster)
    cluster.cut_after = len(cluster.taken) + when
    with pytest.raises(ClusterFailed):
        asyncio.run(carried_out(cluster, agreed))
    cluster.mend()
    host = cluster.hosts[who]
    ghost = host.data is not None and host.data != cluster.restored_id(who)
    host.running = host.running or ghost
    again = plan(cluster)
    assert (
        any(
            isinstance(each.step, SwitchToRestoredCluster) and who in each.step.stopping
            for each in again.steps
        )
        is ghost
    )
    asyncio.run(carried_out(cluster, again))
    is_restored(cluster)


def test_a_restore_prepares_all_data_before_it_stops_a_member() -> None:
    steps = [type(each.step) for each in plan(begun()).steps]
    assert (
        steps.index(PrepareData)
        < steps.index(SwitchToRestoredCluster)
        < steps.index(MoveDataAside)
        < steps.index(StartMembers)
    )
    assert steps.count(MoveDataAside) == 3


def test_a_restore_is_refused_while_a_host_is_unreachable_unless_it_is_named_as_lost() -> None:
    cluster = begun()
    cluster.hosts["c"].reachable = False
    refused = plan(cluster).refusals
    assert [each.invariant for each in refused] == ["I18"] and "--lost c" in str(refused[0].remedy)
    cluster.restore = restore_of(cluster, "c")
    cluster.dies("c")
    agreed = plan(cluster)
    assert not agreed.refusals and any("continues without" in str(each) for each in agreed.warnings)
    asyncio.run(carried_out(cluster, agreed))
    is_restored(cluster)
    assert cluster.membership_now().names == {"a", "b"}


def test_each_unreachable_host_must_be_named_as_lost() -> None:
    cluster = begun()
    cluster.hosts["b"].reachable = False
    cluster.hosts["c"].reachable = False
    cluster.restore = restore_of(cluster, "c")
    (refusal,) = plan(cluster).refusals
    assert refusal.invariant == "I18" and "--lost b" in str(refusal.remedy)


def test_a_host_that_refuses_sudo_gets_its_own_remedy_before_it_is_called_lost(monkeypatch):
    cluster = begun()
    cluster.hosts["b"].reachable = False
    without_sudo = [{"b": Unknown("sudo asks for a password.", "Allow sudo without one.")}]
    grouping = "etcdpilot.planning.commands.restore_refusals.unreachable_by_cause"
    monkeypatch.setattr(grouping, lambda *_: without_sudo)
    (refusal,) = plan(cluster).refusals
    assert str(refusal.remedy).startswith("Allow sudo") and "Start the" not in str(refusal.remedy)


def test_continuing_a_restore_whose_last_check_failed_does_not_touch_members_that_are_in_use() -> (
    None
):
    """`apply` may have added the lost members again, and they may be the majority."""
    cluster = begun("abcde")
    for name in "cde":
        cluster.dies(name)
    cluster.restore = restore_of(cluster, "c", "d", "e")
    asyncio.run(carried_out(cluster, plan(cluster)))
    cluster.restore = replace(cluster.restore, started=True)
    for name in "cde":
        cluster.hosts[name].data = None
    while (agreed := cluster.plan()).steps:
        asyncio.run(carried_out(cluster, agreed))
    assert cluster.membership_now().names == set("abcde")
    assert [type(each.step) for each in plan(cluster).steps] == [ProveRestored]
    cluster.dies("b")
    cluster.hosts["b"].data = None
    assert [type(each.step) for each in plan(cluster).steps] == [ProveRestored]


def test_a_restore_whose_last_check_failed_goes_on_after_a_member_got_another_host(
    tmp_path: Path,
) -> None:
    """A second restore would delete everything that was written since the first one."""
    cluster, state = begun(), writing(tmp_path)
    started = replace(restore_of(cluster), started=True)
    note_restore(state, started)
    *others, last = cluster.wanted.members
    moved = replace(last, advertise_peer_urls=("https://10.0.0.99:2380",))
    context: Any = SimpleNamespace(
        state=state, wanted=replace(cluster.wanted, members=(*others, moved))
    )
    assert settle(context, None, RestoreOptions()) == started
    context.wanted = replace(cluster.wanted, members=tuple(others))
    assert settle(context, None, RestoreOptions()).members == ("a", "b")


def test_an_interrupted_restore_is_continued_from_the_new_place_of_its_file(tmp_path: Path) -> None:
    cluster, state = begun(), writing(tmp_path)
    note_restore(state, stopping(restore_of(cluster)))
    context: Any = SimpleNamespace(state=state, wanted=cluster.wanted)
    moved = replace(SOURCE, path="/new/s.db")
    found = settle(context, moved, RestoreOptions(keep_revisions=True))
    assert (found.token, found.source) == ("new", moved)


@pytest.mark.parametrize("verb", ["restore", "recover quorum"])
@pytest.mark.parametrize("stopped", [True, False])
def test_a_recovery_looks_at_the_survivors_unless_the_old_cluster_was_stopped(
    verb: str, stopped: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The cluster may have gone on for months after a restore that failed at its first step."""
    state, before = writing(tmp_path), replace(restore_of(begun()), verb=verb)
    note_restore(state, before)
    token = before.token if stopped else "old"
    state.write(IDENTITY, Identity("abc", token, before.cluster_id, before.member_ids, True))
    nothing: Any = None
    recovery = QuorumRecovery(RestoreOptions("recover quorum"), None, nothing, nothing)
    cleared = replace(NOTHING_TO_DO, clearance=Mock(spec=Clearance))
    monkeypatch.setattr(recovery, "find_source", collected := AsyncMock())
    monkeypatch.setattr(restore_plans, "settle_above_all_revisions", AsyncMock())
    monkeypatch.setattr(restore_plans, "observe_before_restore", AsyncMock())
    monkeypatch.setattr(restore_plans, "plan", AsyncMock(return_value=cleared))
    monkeypatch.setattr(recovery, "narrow_clearance", Mock())
    context: Any = Mock(state=state, connection=Mock(former_ids=()))
    asyncio.run(recovery.plan(context))
    assert collected.called is not stopped


@pytest.mark.parametrize(
    ("source", "said"),
    [
        (replace(SOURCE, etcd="3.6.0"), "written by etcd 3.6"),
        (replace(SOURCE, auth_enabled=True), "no TLS"),
    ],
)
def test_a_snapshot_that_cannot_be_restored_or_verified_is_refused(
    source: RestoreSource, said: str
) -> None:
    cluster = begun()
    cluster.restore = restore_of(cluster, source=source)
    refused = plan(cluster).refusals
    assert len(refused) == 1 and said in refused[0].what


def test_a_snapshot_that_fills_the_quota_is_refused_and_one_near_it_gets_a_warning() -> None:
    cluster = begun()
    cluster.restore = restore_of(cluster, source=replace(SOURCE, size=2 << 30))
    assert [each.code for each in plan(cluster).refusals] == ["DATA-005"]
    cluster.restore = restore_of(cluster, source=replace(SOURCE, size=1800 << 20))
    assert any("quota-backend-bytes" in str(each) for each in plan(cluster).warnings)


@pytest.mark.parametrize(
    ("version", "can"),
    [
        ("3.4.26", False),
        ("3.4.27", True),
        ("3.5.9", False),
        ("3.5.10", True),
        ("3.6.0", True),
        ("3.7.5", True),
    ],
)
def test_the_revision_can_be_increased_only_with_releases_that_support_it(
    version: str, can: bool
) -> None:
    assert can_bump(Version.parse(version)) is can


def test_only_a_copied_database_is_restored_without_a_checksum() -> None:
    plain = NewMemberData("a", {"a": ("http://a:2380",)}, "token", SOURCE, 0, "mark", "aside")
    assert "--skip-hash-check=true" not in plain.flags
    flags = replace(plain, source=replace(SOURCE, has_checksum=False), bump=5).flags
    assert {
        "--skip-hash-check=true",
        "--bump-revision=5",
        "--mark-compacted=true",
        "--name=a",
    } <= set(flags)


def test_a_restore_installs_its_programs_where_somebody_else_has_installed_etcd() -> None:
    cluster = begun()
    cluster.hosts["b"].installed = False
    (step,) = [each.step for each in plan(cluster).steps if isinstance(each.step, InstallBinaries)]
    assert step.members == ("b",)


def test_a_restore_warns_that_newer_writes_will_be_missing():
    warnings = plan(begun()).warnings
    assert any("only have the keys in s.db" in str(each) for each in warnings)
    assert any(
        "etcdpilot kv undo PREFIX --backup s.db --only-missing" in str(each) for each in warnings
    )
    assert not any("only have the keys" in str(each) for each in plan(begun(built=False)).warnings)


def test_a_restore_explains_how_to_keep_the_primary_of_patroni():
    cluster = begun()
    programs = Programs(patroni=("/service/batman",), kubernetes=True)
    cluster.restore = restore_of(cluster, source=replace(SOURCE, programs=programs))
    (text,) = [each for each in plan(cluster).warnings if "patronictl" in str(each)]
    steps = [
        "patronictl pause",
        "stop Patroni on every host",
        "restore",
        "etcdpilot ctl -- del /service/batman/leader",
        "start Patroni on",
    ]
    places = [str(text).index(f"{number}. {step}") for number, step in enumerate(steps, 1)]
    assert places == sorted(places)
    assert "stop every kube-apiserver" in str(text)


def test_keys_in_a_snapshot_are_quoted_in_suggested_commands():
    """The commands contain names of keys. Any user who can write keys can choose such a name."""
    programs = Programs(patroni=("/a/$(id)",))
    for lines in (programs.before_restore, programs.after_restore):
        assert any(str(line).endswith("ctl -- del '/a/$(id)/leader'") for line in lines)


def test_a_restore_warns_that_a_snapshot_has_no_keys_of_the_v2_api():
    cluster = begun()
    assert not any("v2 API" in str(each) for each in plan(cluster).warnings)
    members = tuple(
        replace(each, options=(*each.options, ("enable-v2", "true")))
        for each in cluster.wanted.members
    )
    cluster.wanted = replace(cluster.wanted, members=members)
    assert any("v2 API" in str(each) for each in plan(cluster).warnings)


def test_an_interrupted_restore_is_continued_without_the_members_that_were_lost(
    tmp_path: Path,
) -> None:
    """The user does not have to name them again, and the lock does not need their hosts."""
    state = writing(tmp_path)
    assert with_interrupted_options(RestoreOptions(), state) == RestoreOptions()
    note_restore(state, stopping(restore_of(begun(), "b", "c")))
    assert SnapshotRestore(None, with_interrupted_options(RestoreOptions(), state)).change.lost == {
        "b",
        "c",
    }
    assert with_interrupted_options(RestoreOptions(lost=("b",)), state).lost == ("b",)
    note_restore(state, replace(restore_of(begun(), "b", "c"), done=True))
    assert with_interrupted_options(RestoreOptions(), state) == RestoreOptions()


def test_an_interrupted_restore_that_keeps_revisions_is_continued_without_naming_the_option(
    tmp_path: Path,
) -> None:
    """With another choice, a second restore would begin, which stops the members again."""
    state = writing(tmp_path)
    note_restore(state, stopping(replace(restore_of(begun()), bump=0)))
    assert with_interrupted_options(RestoreOptions(), state).keep_revisions
    note_restore(state, stopping(replace(restore_of(begun()), bump=5)))
    assert not with_interrupted_options(RestoreOptions(), state).keep_revisions


def test_unusable_copies_of_surviving_members_are_deleted_too(tmp_path: Path) -> None:
    state = writing(tmp_path / "state")
    state.store.make()
    before = set(state.root.rglob("*"))
    (recovery_folder(state) / "a.db").write_bytes(b"damaged")
    discard_copies(SalvageRequest((), SalvageTerms(state), None, print))
    assert set(state.root.rglob("*")) == before


def test_members_with_a_dot_in_their_names_give_separate_snapshots(tmp_path: Path) -> None:
    terms = SalvageTerms(writing(tmp_path))
    one, other = (MemberSalvage(name, None, terms) for name in ("etcd.a", "etcd.b"))
    assert one.snapshot_path != other.snapshot_path


async def test_a_running_member_whose_log_cannot_be_applied_still_gives_a_snapshot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    copied = salvaged("a", 2, 9, SOURCE, runs=True)
    from_copy = AsyncMock(side_effect=[copied, ClusterFailed("The disk is full.")])
    from_snapshot = AsyncMock(side_effect=[changed(copied, index=10), changed(copied, name="b")])
    monkeypatch.setattr(MemberSalvage, "from_copy", from_copy)
    monkeypatch.setattr(MemberSalvage, "from_snapshot", from_snapshot)
    members = [MemberSalvage(name, None, None, AsyncMock()) for name in "ab"]
    for member in members:
        await member.read(print)
    assert [(each.best.name, each.best.salvaged.index) for each in members] == [("a", 10), ("b", 9)]
    assert not any(each.failure for each in members)


def test_an_unreadable_log_hides_no_write_if_those_of_a_majority_can_be_read() -> None:
    chosen, whole = salvaged("a", 2, 9, SOURCE), LogEnd(2, 9, True)
    logs = {"a": whole, "b": whole, "c": LogEnd()}
    assert not list(losses(chosen, logs, "abc"))
    assert list(losses(chosen, logs, "acd")) and list(losses(chosen, logs, "abcde"))


def test_entries_that_a_later_leader_may_have_replaced_are_no_base() -> None:
    cut_off = Salvaged(SOURCE, 2, 9, uncommitted=1)
    assert may_be_base(cut_off, LogEnd(2, 20)) and not may_be_base(cut_off, LogEnd(3, 20))
    assert may_be_base(replace(cut_off, uncommitted=0), LogEnd(3, 20))


async def test_leases_that_end_during_a_drill_are_not_missing(tmp_path: Path) -> None:
    keys = [
        (record_name(2, place), record_value(KeyValue(name, b"", 2, 2, 1, lease)))
        for place, (name, lease) in enumerate(
            {b"short": 15, b"long": 3600, b"without a lease": 0}.items()
        )
    ]
    leases = [
        (ttl.to_bytes(8), MESSAGES["Lease"](id=ttl, ttl=ttl).SerializeToString())
        for ttl in (15, 3600)
    ]
    write_snapshot(tmp_path / "s.db", {b"key": keys, b"lease": leases, b"meta": []})
    empty = MagicMock(leases=AsyncMock(), auth=AsyncMock())
    empty.ranges = Ranges(AsyncMock(**{"unary.return_value": pb.RangeResponse()}))
    began = asyncio.get_running_loop().time() - 20
    found = await snapshot_comparison.compared(tmp_path / "s.db", empty, began)
    assert found.differences == (
        "b'long' is missing",
        "b'without a lease' is missing",
        "the lease e10 is missing",
    )


async def test_a_drill_succeeds_although_the_store_can_only_be_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def refuse(*_: object) -> None:
        raise StoreFailed("file:///mnt", "It cannot be written.", why="Read-only file system.")

    monkeypatch.setattr("etcdpilot.backups.catalogue.mark_proved", refuse)
    store = SimpleNamespace(url="file:///mnt", keyring=Keyring())
    chosen = SimpleNamespace(state=tmp_path)
    finder: Any = SimpleNamespace(where=SimpleNamespace(store=store, chosen=chosen))
    await record_success(finder, "latest", MANIFEST.proved(TAKEN))
    assert "not recorded in file:///mnt: Read-only file system." in capsys.readouterr().err


async def test_a_drill_of_a_file_succeeds_although_its_disk_can_only_be_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "copy.json").touch()
    refuse = MagicMock(side_effect=OSError(errno.EROFS, "Read-only file system"))
    monkeypatch.setattr("etcdpilot.files.atomic_writes.write_private", refuse)
    nothing: Any = None
    await record_success(nothing, str(tmp_path / "copy.db"), MANIFEST.proved(TAKEN))
    assert "copy.json: Read-only file system." in capsys.readouterr().err


def test_a_cluster_id_that_this_cluster_never_had_is_refused_also_after_a_restore() -> None:
    cluster = begun()
    asyncio.run(carried_out(cluster, plan(cluster)))
    inputs = cluster.inputs()
    assert inputs.recorded.former_ids and not apply_plan(inputs).refusals
    *others, (name, own) = inputs.observed.etcd.statuses
    foreign = Known(replace(own.value, header=replace(own.value.header, cluster_id=0xF00)))
    etcd = replace(inputs.observed.etcd, statuses=(*others, (name, foreign)))
    refused = apply_plan(replace(inputs, observed=replace(inputs.observed, etcd=etcd))).refusals
    assert [each.what for each in refused] == [f"{name} belongs to another cluster."]


@pytest.mark.parametrize("lost", [(), ("b",)])
def test_deleted_files_are_copied_first_and_before_the_stop(lost: tuple[str, ...]) -> None:
    cluster = begun()
    inputs = cluster.inputs()
    host = inputs.observed.reachable["b"]
    holder = replace(host, process=replace(host.process, pid=42, has_deleted_data=True))
    hosts = dict(inputs.observed.hosts) | {"b": Known(holder)}
    inputs = replace(inputs, observed=replace(inputs.observed, hosts=tuple(hosts.items())))

    steps = [each.step for each in restore_plan(inputs, restore_of(cluster, *lost)).steps]

    first, keep = (each for each in steps if isinstance(each, KeepDeletedFiles))
    assert first is steps[0] and not first.is_repeated and keep == first.repeated()
    assert (keep.member, keep.pid) == ("b", 42)
    assert isinstance(steps[steps.index(keep) + 1], SwitchToRestoredCluster)
