"""Each guard of a replacement of data holds on each platform, or the table says why not."""

import os
import shutil
from contextlib import nullcontext, suppress
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.hosts.data_directory import member_data
from etcdpilot.hosts.data_directory.member_data import BLOCKER
from etcdpilot.kube.api_types import LEASE
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import (
    Busy,
    HostFailed,
    LeftUnhealthy,
    LockLost,
    Refused,
    StalePlanError,
)
from etcdpilot.model.reports.reachability import LostMemberProbes
from etcdpilot.model.state.observation import Process
from etcdpilot.model.state.rebuild_record import rebuild_record_of
from etcdpilot.state.lease import ClusterLease
from etcdpilot.state.named_object import NamedObject
from etcdpilot.workflows.backup import member_salvage
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.repair.rebuild import rebuild_clients, site
from tests.simulation import own_guards
from tests.unit.data_copies import data_copy
from tests.unit.workflows.repair.rebuild_platforms import (
    CHART,
    CONTAINERS,
    DIRECTORY,
    EMBEDDED,
    PLATFORMS,
    SERVICES,
    WRITES,
    BrokenSite,
)
from tests.unit.workflows.repair.runs import asked
from tests.unit.workflows.stopped_members import request

ROOT = Path(__file__).parents[5]
ALL_OPTIONS = "--rebuild --accept-data-loss --lost new"
# AuthUserAdd with a hash, as since etcd 3.5, AuthRoleAdd, AuthUserGrantRole and AuthEnable.
ENABLING_AUTH = (
    *(request(1100, b"root", b"", b"", b"aGFzaA=="), request(1200, b"root")),
    *(request(1104, b"root", b"root"), request(1000)),
)
NEW_RUNS = LostMemberProbes({"new": ("h1", "http://new:2380")})


async def is_refused(broken, error, match=None, options=ALL_OPTIONS):
    """Require the error, that the data is as before, and that whoever was stopped runs again."""
    before = broken.files()
    with pytest.raises(error, match=match):
        await broken.rebuild(options)
    stopped = {note[5:] for note in broken.notes if note.startswith("stop")}
    assert broken.files() == before
    assert stopped == {note[6:] for note in broken.notes if note.startswith("start")}


async def consent(broken):
    await is_refused(broken, Refused, options="")
    assert "--rebuild" in asked(broken.run)[0]


async def consent_of_directory(broken):
    broken.database().write_bytes(b"")
    await consent(broken)


async def dry_run(broken):
    before = broken.files()
    with suppress(LeftUnhealthy):
        await broken.rebuild(dry_run=True)
    assert "will be rebuilt" in broken.told
    assert broken.files() == before and not any("stop" in note for note in broken.notes)


async def newer_release(broken):
    broken.backup = broken.folder / "backup"
    empty = b"alarm auth authRoles authUsers key lease members members_removed meta".split()
    version = {b"cluster": [(b"clusterVersion", b"3.7.0")]}
    write_snapshot(broken.backup, dict.fromkeys(empty, ()) | version)
    await is_refused(broken, Refused, "written by etcd 3.7, but the members have 3.5")


async def peer_urls(broken):
    for old, new in (("old", "one"), ("new", "other")):
        (broken.folder / old).rename(broken.folder / new)
    broken.names = ("one", "other")
    broken.options = {"initial-advertise-peer-urls": "http://localhost:2380"}
    await is_refused(broken, Refused, "would not reach")


async def quota(broken):
    broken.options = {"quota-backend-bytes": "1"}
    await is_refused(broken, Refused, "the quota of")
    broken.options = {"quota-backend-bytes": str(1 << 20)}
    await broken.rebuild(ALL_OPTIONS)


async def quota_before_the_users_start(broken):
    broken.options = {"quota-backend-bytes": "1"}
    await broken.rebuild()
    assert "First give each member `quota-backend-bytes=" in broken.steps_left


async def quota_for_a_backup(broken):
    broken.backup = shutil.copy(broken.database(), broken.folder / "member.aside-1")
    broken.options = {"quota-backend-bytes": "1000"}
    await is_refused(broken, Refused, "the quota of")
    broken.options = {"quota-backend-bytes": str(1 << 20)}
    await broken.rebuild(ALL_OPTIONS)


async def clients_are_named(broken):
    names = (b"initialize", b"config", b"leader", b"members/a")
    broken.write([request(4, b"/service/pg/" + name, b"{}") for name in names])
    await broken.rebuild()
    assert "patronictl pause" in broken.told


async def authentication(broken):
    broken.backup = shutil.copy(broken.database(), broken.folder / "member.aside-1")
    broken.write([*WRITES, *ENABLING_AUTH])
    await is_refused(broken, Refused)
    assert "--without-auth" in asked(broken.run)[0]
    await broken.rebuild(f"{ALL_OPTIONS} --without-auth")
    assert "Authentication is enabled now" in broken.told


async def room(broken):
    broken.free_kib = 0
    await is_refused(broken, Refused, "not enough space")


def answers(broken, revision):
    copies = [data_copy("old", "1", revision=revision)]
    broken.monkeypatch.setattr(site, "answering_copies", lambda _: copies)


async def served_revisions(broken):
    answers(broken, 9)
    await is_refused(broken, Refused, options="--rebuild")
    assert asked(broken.run) == ["--accept-data-loss"]


async def v2_keys(broken):
    answers(broken, 1)
    export = Mock(content=b"v2", **{"copy.keys": 1})
    broken.monkeypatch.setattr(member_salvage, "v2_keys_of_copy", Mock(return_value=1))
    broken.monkeypatch.setattr(Cluster, "open", lambda _: nullcontext(Mock()))
    broken.monkeypatch.setattr(rebuild_clients, "export_v2", AsyncMock(return_value=export))
    await broken.rebuild(ALL_OPTIONS)
    (file,) = broken.folder.rglob("v2-keys-*")
    assert file.read_bytes() == b"v2" and str(file) in broken.told


async def former_ids(broken):
    broken.names = ("old",)
    await broken.rebuild(ALL_OPTIONS)
    record, written = rebuild_record_of(broken.installed("old")), broken.run.report.unverified
    assert (record.former_ids, record.left_out) == (("1",), {"new": ""})
    assert record.cluster_id == written["old"].cluster_id != "1" and record.revision > 10**6


async def lock_of_another(broken):
    broken.lock = b"held\n3\nrepair by somebody"
    await is_refused(broken, Busy, "repair by somebody")


async def lost_lock(broken):
    broken.before_stop = lambda: setattr(broken, "lock", b"free")
    await is_refused(broken, LockLost)


async def lease_of_another(broken):
    place = NamedObject(broken.api, LEASE, "apps", "etcd-repair", Command("kubectl"))
    with ClusterLease(place, print).held("repair by somebody", broken.folder):
        await is_refused(broken, Busy, "repair by somebody")
    await broken.rebuild()
    assert not broken.api.objects


async def lost_lease(broken):
    broken.before_stop = broken.api.objects.clear
    await is_refused(broken, LockLost)


async def data_in_use(broken):
    real = shutil.copytree(broken.folder / "old", broken.folder / "real")
    broken.changes = {"process": Process(os.getpid(), "etcd", (), (), data=str(real))}
    await is_refused(broken, Refused, "has last used the data in")


async def running_lost_member(broken):
    broken.names, broken.probe.return_value = ("old",), NEW_RUNS
    await is_refused(broken, Refused, "new is not lost")


async def returning_lost_member(broken):
    broken.names = ("old",)
    broken.after_staging = lambda: broken.probe.configure_mock(return_value=NEW_RUNS)
    await is_refused(broken, Refused, "new is not lost")


async def returning_quorum(broken):
    before = broken.files()
    for looks in ([False], [True, False]):
        broken.is_needed.side_effect = looks
        await broken.rebuild()
        assert broken.run.user.confirm.called is looks[0]
    assert broken.files() == before and not any("stop" in note for note in broken.notes)


async def write_before_stop(broken):
    broken.before_stop = lambda: broken.write([*WRITES, request(4, b"late write", b"1")], ["new"])
    await broken.rebuild()
    assert b"late write" in broken.new_data()


async def start_after_stop(broken):
    broken.after_stop = lambda: os.utime(broken.database(), (1, 1))
    await is_refused(broken, StalePlanError, "Something has started old")


async def interruption_and_old_cluster(broken):
    """A member that the rebuild has not read is back, so the blocked one keeps its old data."""
    before, data = broken.files(), broken.data()["old"]
    await data.append("db", [broken.database().read_bytes()])
    await data.seal({}, "aside-1")
    await data.block()
    await broken.rebuild()
    assert "called off" in broken.told
    assert broken.files() == before and not (Path(data.place.wal) / BLOCKER).exists()


async def way_back(broken):
    await broken.rebuild()
    (way,) = broken.run.report.ways_back
    kept = Path(way.copy.name.split(":")[-1])
    files = [kept] if kept.is_file() else kept.glob("wal/*")
    assert any(b"precious" in file.read_bytes() for file in files)
    assert way.undo.verb == "undo" and b"precious" in broken.new_data()
    assert list(broken.folder.rglob("replaced-data.json"))


async def interruption_and_other_copy(broken):
    """A run that finishes a rebuild from the members' data does not take that for its --backup."""
    kept = shutil.copy(broken.database(), broken.folder / "member.aside-1")
    with broken.monkeypatch.context() as patch, pytest.raises(HostFailed):
        patch.setattr(member_data, "SWAP", "exit 1")
        await broken.rebuild()
    broken.backup = kept
    await broken.rebuild(ALL_OPTIONS)
    assert broken.run.report.has_finished_other_rebuild
    assert broken.run.restores == (broken.platform != DIRECTORY)
    assert broken.platform != DIRECTORY or f"rebuilt from old:{kept}" in broken.told


async def mates_of_a_kept_copy(broken):
    kept = shutil.copy(broken.database(), broken.folder / "member.aside-1")
    await broken.rebuild()
    broken.backup = kept
    await broken.rebuild(ALL_OPTIONS)
    assert "of a cluster with new" in broken.told and "leaves out new" in broken.told


ONE_MEMBER = "It rebuilds one member."
STOPPED = "The user has stopped the members, so none answers."
NO_SWAP = "It stops nothing, and replaces no data: the user restores its snapshot."
LOCKS = {
    CHART: site.CHART.without["host locks"],
    EMBEDDED: site.EMBEDDED.without["host locks"],
    DIRECTORY: site.DIRECTORY.without["host locks"],
}
IN_USE = {
    CHART: site.CHART.without["data in use"],
    EMBEDDED: site.EMBEDDED.without["data in use"],
    DIRECTORY: site.DIRECTORY.without["data in use"],
}
NO_LEASE = dict.fromkeys((SERVICES, CONTAINERS, EMBEDDED, DIRECTORY), "It is not in Kubernetes.")
UNSEEN_QUOTA = "A higher quota would not show before the start."
HOSTS, MANAGED = (SERVICES, CONTAINERS), (SERVICES, CONTAINERS, CHART)
# For each guard: the platforms on which it is tried, and for each other one why it is not.
TABLE = {
    consent: (PLATFORMS[:-1], {DIRECTORY: "Sound data is left alone there. See the next row."}),
    consent_of_directory: ((DIRECTORY,), dict.fromkeys(PLATFORMS[:-1], "See the row above.")),
    dry_run: (PLATFORMS, {}),
    newer_release: (PLATFORMS, {}),
    peer_urls: (MANAGED, {EMBEDDED: site.EMBEDDED.without["peer URLs"], DIRECTORY: ONE_MEMBER}),
    quota: ((*MANAGED, DIRECTORY), {EMBEDDED: UNSEEN_QUOTA}),
    quota_for_a_backup: ((*MANAGED, DIRECTORY), {EMBEDDED: UNSEEN_QUOTA}),
    quota_before_the_users_start: (
        (EMBEDDED,),
        dict.fromkeys((*MANAGED, DIRECTORY), "The rebuild is refused."),
    ),
    clients_are_named: (PLATFORMS, {}),
    authentication: (PLATFORMS, {}),
    room: (PLATFORMS, {}),
    served_revisions: (MANAGED, {EMBEDDED: STOPPED, DIRECTORY: STOPPED}),
    v2_keys: (MANAGED, {EMBEDDED: STOPPED, DIRECTORY: STOPPED}),
    former_ids: ((*MANAGED, DIRECTORY), {EMBEDDED: NO_SWAP}),
    lock_of_another: (HOSTS, LOCKS),
    lost_lock: (HOSTS, LOCKS),
    lease_of_another: ((CHART,), NO_LEASE),
    lost_lease: ((CHART,), NO_LEASE),
    data_in_use: (HOSTS, IN_USE),
    running_lost_member: (PLATFORMS, {}),
    returning_lost_member: ((*MANAGED, DIRECTORY), {EMBEDDED: NO_SWAP}),
    returning_quorum: (MANAGED, {EMBEDDED: STOPPED, DIRECTORY: STOPPED}),
    write_before_stop: (MANAGED, {EMBEDDED: STOPPED, DIRECTORY: STOPPED}),
    start_after_stop: ((*MANAGED, DIRECTORY), {EMBEDDED: NO_SWAP}),
    interruption_and_old_cluster: (MANAGED, {EMBEDDED: NO_SWAP, DIRECTORY: ONE_MEMBER}),
    interruption_and_other_copy: ((*MANAGED, DIRECTORY), {EMBEDDED: NO_SWAP}),
    mates_of_a_kept_copy: (
        (DIRECTORY,),
        dict.fromkeys(PLATFORMS[:-1], "All hosts are looked for."),
    ),
    way_back: (PLATFORMS, {}),
}

OWN_HOSTS, OWN_PODS = OWN = ("own hosts", "own pods")
# Our own members try each row in the simulation, with the function of `own_guards.py` that has its
# name. These cells differ: they name another such function, a test elsewhere, or a reason.
V2_ON_REAL_MEMBERS = "tests/local/backup/test_v2_keys.py::test_after_a_restore_the_printed_commands_bring_the_v2_keys_back"
OWN_CELLS = {
    consent_of_directory: dict.fromkeys(OWN, "See the row above."),
    peer_urls: dict.fromkeys(OWN, "The cluster file is checked when it is read."),
    quota_for_a_backup: dict.fromkeys(OWN, own_guards.quota),
    quota_before_the_users_start: dict.fromkeys(OWN, "The restore sets the quota itself."),
    room: {
        OWN_HOSTS: "tests/hosts/test_restore.py::test_a_disk_that_is_full_on_one_host_is_told_before_anything_stops",
        OWN_PODS: "tests/simulation/test_guards_of_own_members.py::test_data_that_does_not_fit_on_a_new_volume_is_refused",
    },
    v2_keys: dict.fromkeys(OWN, V2_ON_REAL_MEMBERS),  # the export needs only etcd's API
    lock_of_another: {OWN_PODS: "Pods share no host. See the Lease below."},
    lost_lock: {OWN_PODS: "Pods share no host. See the Lease below."},
    lease_of_another: {OWN_HOSTS: NO_LEASE[SERVICES], OWN_PODS: own_guards.lock_of_another},
    lost_lease: {OWN_HOSTS: NO_LEASE[SERVICES], OWN_PODS: own_guards.lost_lock},
    data_in_use: dict.fromkeys(OWN, "We write the data path, and a restore takes no edit of it."),
    mates_of_a_kept_copy: dict.fromkeys(OWN, "The cluster file names all members."),
}
CELLS = [(guard, platform) for guard, (tried, _) in TABLE.items() for platform in tried]


@pytest.mark.parametrize(("guard", "platform"), CELLS, ids=lambda x: getattr(x, "__name__", x))
async def test_the_guard_holds(guard, platform, tmp_path, monkeypatch):
    await guard(BrokenSite(platform, tmp_path, monkeypatch))


def test_no_cell_is_empty():
    for guard, (tried, reasons) in TABLE.items():
        assert sorted((*tried, *reasons)) == sorted(PLATFORMS), guard.__name__
        assert all(reasons.values())
    assert len(PLATFORMS) == sum(isinstance(each, site.Rules) for each in vars(site).values())


@pytest.mark.parametrize("platform", OWN)
def test_no_cell_of_our_own_members_is_empty(platform):
    simulated = {each.__name__: each for each in own_guards.GUARDS}
    for guard in TABLE:
        cell = OWN_CELLS.get(guard, {}).get(platform) or simulated.get(guard.__name__)
        assert cell in own_guards.GUARDS or isinstance(cell, str), guard.__name__
        file, _, test = str(cell).partition("::")
        assert not test or f"def {test}(" in (ROOT / file).read_text()
