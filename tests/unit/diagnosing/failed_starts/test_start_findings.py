"""Which line of a log counts, and which remedy is safe with the other members as they are."""

from __future__ import annotations

import fcntl
import json
import os
import sys
from copy import replace
from pathlib import Path

import pytest
from google_crc32c import extend

from etcdpilot.diagnosing.cluster_state import standing
from etcdpilot.diagnosing.failed_starts.start_findings import CODE_OF
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.diagnosing.summary.evidence_gaps import gaps
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.scripts.failed_start_scripts import listeners
from etcdpilot.libs.varint import varint
from etcdpilot.libs.wal.frames import CHECKSUM, ENTRY, METADATA, SNAPSHOT
from etcdpilot.model.advice import Remedy
from etcdpilot.model.edits import ServiceEdit
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.next_step import Repair, covers
from etcdpilot.model.reports.starts import MemberLocation, StartFault, UnitReport
from etcdpilot.model.spec.embedded_etcd import K0s, K3s, Rke2
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.member_state import Port, Signs
from etcdpilot.observing.installed.own_machine import find_own_etcds
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.observing.starts.log_endings import log_report, plain_lines
from etcdpilot.workflows.change.member_locations import locate_member
from lab.support.samples.sample_wal import framed
from tests.unit.doctor_evidence import cluster_evidence, dead, entry
from tests.unit.start_evidence import (
    BAD_DATABASE,
    BAD_WAL,
    BEGINS,
    EMPTY,
    LINES,
    OF_ROOT,
    SERVES,
    STOPS,
    all_down,
    fatal,
    one_down,
    seen,
)

PANIC = LINES["DATA-016"]
STACK = ["", "goroutine 1 [running]:", *["main.main()", "\tetcd/main.go:31 +0x1ef"] * 900]


def commands(finding) -> list[str]:
    return [str(each) for each in Remedy(finding.remedy).commands]


def test_every_kind_of_fault_has_a_code() -> None:
    assert set(CODE_OF) == set(StartFault)


def test_the_panic_is_found_before_a_long_stack_and_the_next_start() -> None:
    assert log_report([BEGINS, PANIC, *STACK, BEGINS]).crash.line == PANIC


def test_a_crash_is_over_once_the_member_has_served_or_was_stopped() -> None:
    assert log_report([BEGINS, PANIC, BEGINS, SERVES]).crash is None
    assert log_report([BEGINS, SERVES, STOPS, PANIC]).crash is None


def test_the_last_of_several_failed_starts_counts() -> None:
    flags = ["flag provided but not defined: -a", "Usage:", "flag provided but not defined: -b"]
    assert log_report([BEGINS, SERVES, STOPS, BEGINS, PANIC, *flags]).crash.values == ("b",)


def test_a_warning_before_an_unknown_panic_is_not_taken_for_its_cause() -> None:
    warning = '{"level":"warn","msg":"rejected connection","error":"permission denied"}'
    first, *_ = diagnose(one_down(seen(2, warning, "panic: new\x1b[2J", *STACK)))
    assert (first.rule, first.why) == ("CLU-038", "Its log says: panic: new?[2J")
    assert "Read the whole log of m2" in str(first.remedy)


def test_an_unknown_panic_inside_bbolt_is_damage_only_if_the_files_show_it() -> None:
    lines = [
        "panic: runtime error: index out of range",
        "",
        "go.etcd.io/bbolt.(*Cursor).first(0x1)",
    ]
    assert diagnose(one_down(seen(2, *lines)))[0].rule == "CLU-038"
    assert diagnose(one_down(seen(2, *lines, data={"damage": BAD_DATABASE})))[0].rule == "DATA-016"


@pytest.mark.parametrize(
    "text",
    [
        f"2026-12-26T08:00:50.65Z stderr P {PANIC[:9]}\n2026-12-26T08:00:50.66Z stderr F {PANIC[9:]}\n",
        json.dumps({"log": f"{PANIC}\n", "stream": "stderr"}),
        f'time="2026-12-26 08:00:50" level=info msg={json.dumps(PANIC)} component=etcd stream=stderr',
        f"\ufeff{PANIC}\r\n",
    ],
    ids=["CRI", "Docker", "k0s", "BOM and CRLF"],
)
def test_what_a_runtime_adds_to_a_line_is_removed(text: str) -> None:
    assert log_report(plain_lines(text)).crash.line == PANIC


def test_a_member_that_works_is_reported_only_if_it_keeps_ending() -> None:
    def rules(*lines: str) -> list[str]:
        evidence = cluster_evidence(starts=(seen(2, *lines, BEGINS, SERVES, runs=True),))
        return [each.rule for each in diagnose(evidence)]

    assert rules(PANIC, BEGINS, PANIC) == []
    assert rules(SERVES, PANIC, BEGINS, SERVES, PANIC) == ["DATA-016"]


def test_a_member_that_keeps_ending_is_replaced_only_if_the_others_have_a_quorum() -> None:
    def advised(evidence) -> list[str]:
        lines = (SERVES, PANIC, BEGINS) * 2
        found = diagnose(replace(evidence, starts=(seen(2, *lines, SERVES, runs=True),)))
        return commands(next(each for each in found if each.rule == "DATA-016"))

    three = cluster_evidence()
    only = replace(three, members=three.members[1:2], entries=Known((three.members[1].entry,)))
    assert "etcdpilot member replace m2" in advised(three)
    for evidence in (only, cluster_evidence(dead(3))):
        assert advised(evidence)[0] == "etcdpilot backup save before-repair.db"
        assert "etcdpilot member replace m2" not in advised(evidence)


@pytest.mark.parametrize("runs", [False, True, None])
def test_its_host_outranks_a_peer_that_still_counts_a_member_as_connected(runs) -> None:
    signs = Signs(client_port=Port.REFUSES, peer_port=Port.REFUSES, is_connected=True)
    member = replace(dead(2), signs=signs)
    evidence = cluster_evidence(member, starts=(seen(2, runs=runs),))
    assert standing(member, evidence).has_failed is (runs is False)


def test_a_rejoin_by_repair_replaces_the_steps_by_hand_whatever_its_cause() -> None:
    lost = diagnose(one_down(seen(2, data=EMPTY)))[0]
    (rejoin,) = lost.remedy.edits
    by_hand = Remedy(lost.remedy, edits=[ServiceEdit(rejoin.target, "etcd")])
    step = Repair(replace(lost, rule="CLU-037"), Remedy(edits=[rejoin]))
    assert covers(step, replace(lost, remedy=by_hand))


def test_a_removed_member_does_not_count_as_a_lost_voter() -> None:
    damaged, removed = seen(3, data={"damage": BAD_WAL}), seen(4, LINES["CLU-031"])
    found = diagnose(all_down(seen(1), seen(2), damaged, removed))
    (finding,) = (each for each in found if each.rule == "DATA-017")
    assert commands(finding) == ["systemctl start etcd", "etcdpilot doctor"]


def test_the_name_of_a_key_is_no_fatal_line() -> None:
    slow = (
        """{"level":"warn","msg":"apply request took too long","request":"key:I've been removed"}"""
    )
    assert log_report([BEGINS, SERVES, slow]).crash is None


def test_a_copy_that_root_has_left_does_not_keep_a_member_from_starting() -> None:
    copy = replace(OF_ROOT, path=f"{OF_ROOT.path}.bak")
    assert diagnose(one_down(seen(2, SERVES, STOPS, files=(copy,))))[0].rule == "CLU-004"


def test_a_line_does_not_count_if_its_cause_is_gone() -> None:
    freed = seen(2, LINES["CLU-034"], listeners=())
    restored = seen(2, PANIC)
    restored = replace(restored, files=(replace(restored.files[0], changed=1000.0),))
    for start in (freed, restored):
        first, *_ = diagnose(one_down(start))
        assert (first.rule, commands(first)) == ("CLU-004", ["systemctl start etcd"])


def test_the_old_id_leaves_the_cluster_before_the_data_is_renamed() -> None:
    first, *others = diagnose(one_down(seen(2, data={"damage": BAD_WAL})))
    verbs = [" ".join(each.split()[:3]) for each in commands(first)]
    assert verbs[:3] == [
        "systemctl stop etcd",
        "etcdpilot member replace",
        "mv -T /var/lib/etcd/member",
    ]
    assert not [line for each in others for line in commands(each)]


def test_each_member_has_its_own_finding_and_what_loses_nothing_comes_first() -> None:
    rebuilt = {"damage": BAD_DATABASE, "in_the_way": ("/var/lib/etcd/member/snap",)}
    found = diagnose(
        all_down(
            seen(1, data={"damage": BAD_WAL}), seen(2, data=rebuilt), seen(3, LINES["CLU-035"])
        )
    )
    assert [(x.rule, x.where) for x in found[:3]] == [
        ("DATA-016", "m2"),
        ("CLU-035", "m3"),
        ("DATA-017", "m1"),
    ]
    assert commands(found[2]) == ["etcdpilot doctor"]


@pytest.mark.parametrize("damaged", [(1, 2), (1, 2, 3)])
def test_without_a_sound_majority_the_cluster_is_adopted_and_all_members_are_examined(
    damaged,
) -> None:
    found = diagnose(all_down(*(seen(n, data={"damage": BAD_WAL}) for n in damaged)))
    repair, only_saving = commands(found[0])
    assert repair == "etcdpilot repair"
    assert only_saving.startswith("etcdpilot recover data /var/lib/etcd --out /var/lib/etcd-")
    assert not [line for each in found for line in commands(each) if "restore" in line]


def test_an_empty_member_is_not_started_while_the_others_are_unknown() -> None:
    found = diagnose(all_down(seen(2, SERVES, data=EMPTY)))
    assert found[0].rule == "DATA-001"
    assert [line for each in found for line in commands(each)] == ["etcdpilot doctor --host HOST…"]


def test_another_etcd_on_its_port_does_not_make_its_data_foreign() -> None:
    own = seen(2, LINES["CLU-034"], data={"cluster_id": "ff", "member_id": "ee"})
    asked = replace(
        own.location, name="own", options={"initial-advertise-peer-urls": own.location.peer_urls[0]}
    )
    found = diagnose(cluster_evidence(starts=(replace(own, location=asked),)))
    assert [each.rule for each in found] == ["CLU-034"]


@pytest.mark.parametrize("data", [{"cluster_id": "ff"}, {"damage": BAD_WAL, "applied": 10**6}])
def test_a_member_that_may_have_the_only_copy_is_not_simply_replaced(data) -> None:
    first, *_ = diagnose(one_down(seen(2, data=data)))
    assert str(first.remedy).startswith("First check that the other members have your keys")


def test_an_invalid_value_is_named_with_its_option() -> None:
    line = 'invalid value "2G" for flag -quota-backend-bytes: parse error'
    assert log_report([line, "Usage:"]).crash.values == ("2G", "quota-backend-bytes")


def test_only_what_listens_at_its_own_addresses_is_in_its_way() -> None:
    urls = {"listen-client-urls": "https://10.0.0.1:2379", "listen-peer-urls": "http://[::1]:2380"}
    sockets = (
        'LISTEN 0 4096 10.0.0.2:2379 0.0.0.0:* users:(("etcd",pid=1,fd=7))\n'
        'LISTEN 0 4096 *:2380 *:* users:(("my proxy",pid=2,fd=7))\n'
    )
    found = listeners(sockets, replace(seen(2).location, options=urls))
    assert found == (("*:2380", "my proxy (process 2)"),)
    assert "my proxy" in diagnose(one_down(seen(2, listeners=found)))[0].what


def test_a_full_disk_is_freed_before_damaged_data_is_replaced() -> None:
    start = seen(2, fatal("no space left on device"), data={"damage": BAD_WAL}, free_bytes=0)
    first, second, *_ = diagnose(one_down(start))
    assert (first.rule, second.rule) == ("DATA-021", "DATA-017")
    assert "systemctl start etcd" not in commands(first)


def test_what_could_not_be_read_is_named() -> None:
    start = replace(seen(2), log=Unknown("no journal"), data=Unknown("not root"))
    assert {"the log of m2: no journal", "the data of m2: not root"} <= set(gaps(one_down(start)))


async def examined(folder: Path, log: LogSource):
    """No other etcd of this machine has its port."""
    urls = dict.fromkeys(("listen-client-urls", "listen-peer-urls"), "http://127.0.0.1:1")
    return await examine(LocalMachine().run, MemberLocation("m1", urls, str(folder / "a b'c"), log))


def asked_about(root: Path, command: str) -> MemberLocation:
    (root / "etc/systemd/system").mkdir(parents=True)
    (root / "etc/systemd/system/gone.service").write_text(f"[Service]\nExecStart={command}\n")
    (root / "typo.yml").write_text("name: a\n data-dir: /srv/a\n")
    (root / "sample.yml").write_text("name: a\ndata-dir: /srv/a\nwal-dir: ''\n")
    (etcd,) = find_own_etcds(root)
    return replace(locate_member(etcd), log=LogSource(), data=f"{root}/data")


@pytest.mark.parametrize(
    ("command", "is_known"),
    [
        ("/bin/etcd --data-dir /srv/a", True),
        ("/bin/etcd --name a", True),
        ("/bin/etcd --config-file /sample.yml", True),
        ("/bin/etcd --config-file /typo.yml", False),
        ("/bin/etcd --config-file /missing.yml", False),
        ("/bin/etcd --name a --data-dir %S/etcd", True),
        ("/bin/etcd --name a --data-dir /srv/%m", False),
        ("/bin/etcd --name a --data-dir ${STATE_DIRECTORY}", False),
        ("/bin/docker run -v /srv/a:/data image /bin/etcd --data-dir /data", False),
    ],
)
async def test_data_counts_as_lost_only_if_its_place_is_known(
    tmp_path: Path, command: str, is_known: bool
) -> None:
    found = await examine(LocalMachine().run, asked_about(tmp_path, command))
    assert isinstance(found.data, Known) == is_known


def test_an_empty_option_names_no_directory_to_rename(tmp_path: Path) -> None:
    assert "wal-dir" not in asked_about(tmp_path, "/bin/etcd --config-file /sample.yml").options


async def test_the_log_of_the_previous_container_is_read(tmp_path: Path) -> None:
    for second, (name, line) in enumerate(
        (("old/etcd/7", SERVES), ("new/etcd/9", PANIC), ("new/etcd/10", BEGINS))
    ):
        path = tmp_path / f"pod {name}.log"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"2026-12-26T08:00:50.65Z stderr F {line}\n")
        os.utime(path, (second, second))
    found = await examined(tmp_path, LogSource(pods=f"{tmp_path}/pod */etcd"))
    assert found.log.value.crash.line == PANIC


async def test_a_pipe_in_place_of_the_log_or_the_database_is_not_read(tmp_path: Path) -> None:
    (tmp_path / "a b'c/member/snap").mkdir(parents=True)
    for name in ("log", "a b'c/member/snap/db"):
        os.mkfifo(tmp_path / name)
    found = await examined(tmp_path, LogSource(file=f"{tmp_path}/log"))
    assert isinstance(found.log, Unknown) and isinstance(found.data, Known)


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc/locks")
async def test_a_member_runs_while_a_process_has_locked_its_database(tmp_path: Path) -> None:
    (tmp_path / "a b'c/member/snap").mkdir(parents=True)
    with (tmp_path / "a b'c/member/snap/db").open("wb") as database:
        assert (await examined(tmp_path, LogSource())).runs is False
        fcntl.flock(database, fcntl.LOCK_EX)
        assert (await examined(tmp_path, LogSource())).runs is True


def write_wal(folder: Path, first: int, *records: tuple[int, int, int], sequence: int = 0) -> None:
    """Records of a type, a term and an index."""
    content, checksum = framed(CHECKSUM, 0, b""), 0
    for kind, term, index in ((METADATA, 1, 1), *records):
        tags = {METADATA: b"\x08\x10", ENTRY: b"\x10\x18", SNAPSHOT: b"\x10\x08"}[kind]
        data = tags[:1] + varint(term) + tags[1:] + varint(index)
        content += framed(kind, checksum := extend(checksum, data), data)
    wal = folder / "a b'c/member/wal"
    wal.mkdir(parents=True, exist_ok=True)
    (wal / f"{sequence:016x}-{first:016x}.wal").write_bytes(content + bytes(4096))
    (folder / "log").write_text('{"msg":"starting an etcd server","etcd-version":"3.5.30"}')


ENTRIES = [(ENTRY, 2, index) for index in range(1, 9)]


@pytest.mark.parametrize(
    ("records", "is_complete"),
    [
        ([*ENTRIES, (SNAPSHOT, 2, 5)], True),
        ([(ENTRY, 1, 1), (SNAPSHOT, 1, 1), *ENTRIES[1:]], False),
        ([*ENTRIES[:3], (SNAPSHOT, 2, 6), *ENTRIES[6:]], False),
    ],
    ids=["complete", "restored from a backup", "the leader has sent a snapshot"],
)
async def test_a_database_is_built_again_only_from_a_wal_that_has_every_write(
    tmp_path: Path, records: list[tuple[int, int, int]], is_complete: bool
) -> None:
    write_wal(tmp_path, 0, *records)
    data = (await examined(tmp_path, LogSource(file=f"{tmp_path}/log"))).data.value
    assert data.damage[0].fault is StartFault.DATABASE
    assert bool(data.in_the_way) == is_complete


async def test_a_damaged_snapshot_file_is_named_if_the_wal_no_longer_begins_before_it(
    tmp_path: Path,
) -> None:
    write_wal(tmp_path, 4, *ENTRIES[3:], sequence=3)
    (tmp_path / "a b'c/member/snap").mkdir()
    (tmp_path / f"a b'c/member/snap/{2:016x}-{5:016x}.snap").write_bytes(b"\x08\x01\x12\x02ab")
    data = (await examined(tmp_path, LogSource(file=f"{tmp_path}/log"))).data.value
    assert [each.fault for each in data.damage] == [StartFault.SNAPSHOT]
    assert "0005.snap is damaged" in data.damage[0].sentence and not data.in_the_way


def test_the_first_members_of_a_cluster_are_only_started() -> None:
    first, *others = (dead(n, entry=replace(entry(n), client_urls=())) for n in (1, 2, 3))
    first = replace(first, signs=Signs(peer_port=Port.RESPONDS))
    starts = (seen(2, data=EMPTY), seen(3, data=EMPTY))
    found = diagnose(cluster_evidence(first, *others, starts=starts))
    assert "m1 has no leader" in found[0].why and "Start m2 and m3." in str(found[0].remedy)
    advice = " ".join(str(each.remedy) for each in found)
    assert "existing" not in advice and "force-new-cluster" not in advice


def test_lost_and_found_of_a_mounted_disk_is_no_cause() -> None:
    folder = replace(OF_ROOT, path="/var/wal/lost+found", mode=0o40700)
    first, *_ = diagnose(all_down(seen(1, SERVES, STOPS, files=(folder,))))
    assert first.rule == "CLU-004"


def test_the_start_after_a_rebuild_does_not_wait_for_a_quorum() -> None:
    start = seen(1, data={"damage": BAD_DATABASE, "in_the_way": ("/var/lib/etcd/member/snap",)})
    start = replace(start, unit=replace(start.unit, properties={"Type": "notify"}))
    first, *_ = diagnose(all_down(start))
    assert commands(first)[-1] == "systemctl restart --no-block etcd"


@pytest.mark.parametrize("manager", [K3s(), Rke2(), K0s()], ids=lambda each: each.name)
def test_embedded_data_is_repaired_between_steps_that_are_marked_as_never_run(manager) -> None:
    start = seen(1, data={"damage": BAD_WAL, "voters": 1})
    start = replace(start, location=replace(start.location, options={}))
    first, *_ = diagnose(all_down(start, shown_manager=manager))
    steps = commands(first)
    assert str(first.remedy).startswith(manager.notice)
    repair = steps.index("etcdpilot repair --data-dir /var/lib/etcd")
    assert (steps[repair - 1], steps[-1]) == (str(manager.stop), str(manager.start))


@pytest.mark.parametrize("value", ["true", "True", "1", "t"])
def test_a_stopped_member_loses_force_new_cluster_before_its_start(value) -> None:
    start = seen(1, SERVES, STOPS)
    options = {**start.location.options, "force-new-cluster": value}
    first, *_ = diagnose(
        all_down(replace(start, location=replace(start.location, options=options)))
    )
    assert str(first.remedy).startswith("First remove `force-new-cluster`")


@pytest.mark.parametrize(("state", "count"), [("activating", 1), ("active", 0), ("inactive", 0)])
def test_a_crash_loop_of_rke2_is_reported_although_its_etcd_serves(state, count) -> None:
    unit = UnitReport({"ActiveState": state, "NRestarts": "9"})
    server = seen(1, LINES["CLU-034"], unit=unit)
    findings = diagnose(cluster_evidence(servers=(server,), shown_manager=Rke2()))
    remedies = [each.remedy for each in findings if each.rule == "CLU-037"]
    assert len(remedies) == count and all("etcd-arg" in str(each) for each in remedies)


@pytest.mark.parametrize("manager", [K3s(), Rke2()], ids=lambda each: each.name)
def test_a_full_server_first_gets_a_larger_quota(manager) -> None:
    findings = diagnose(all_down(seen(1, data={"is_full": True}), shown_manager=manager))
    steps = next(str(each.remedy) for each in findings if each.rule == "DATA-005")
    order = [f"quota-backend-bytes={4 << 30}", "start --no-block", "--rebuild"]
    assert sorted(order, key=steps.index) == order


@pytest.mark.parametrize(
    ("manager", "setting"),
    [
        (K0s(), "peerAddress"),
        (Rke2(), "`node-ip`"),
        (K3s(flags=("--node-ip=10.0.0.11",)), "`--node-ip`"),
    ],
)
def test_a_missing_address_is_corrected_in_the_setting_of_the_distribution(
    manager, setting
) -> None:
    start = seen(1, fatal("listen tcp 10.0.0.11:2380: bind: cannot assign requested address"))
    first, *_ = diagnose(all_down(start, shown_manager=manager))
    assert setting in str(first.remedy) and "peer-urls" not in str(first.remedy)


def test_k3s_is_not_started_without_a_database() -> None:
    start = seen(1, data={"damage": BAD_DATABASE, "in_the_way": ("/var/lib/etcd/member/snap",)})
    first, *_ = diagnose(all_down(start, shown_manager=K3s()))
    assert not [each for each in commands(first) if each.startswith("mv ")]


def outsider(*lines: str, **data):
    """The first host of a cluster names only itself, and has left the member list."""
    start = seen(4, SERVES, STOPS, *lines, data=data)
    options = {**start.location.options, "initial-cluster": f"m4={entry(4).peer_urls[0]}"}
    return replace(start, location=replace(start.location, options=options))


@pytest.mark.parametrize(
    "data", [EMPTY, {"damage": BAD_WAL, "voters": 1}], ids=["empty", "damaged"]
)
def test_a_host_outside_the_member_list_rejoins_and_nothing_is_restored(data) -> None:
    first, *_ = diagnose(cluster_evidence(starts=(outsider(**data),)))
    assert f"etcdpilot member add m4 {entry(4).peer_urls[0]}" in commands(first)
    assert "backup" not in str(first.remedy) and "--host" not in str(first.remedy)


def test_a_controller_outside_the_member_list_is_reported_if_it_cannot_be_examined() -> None:
    start = replace(outsider(), log=Unknown("too slow"), data=Unknown("too slow"), runs=None)
    first, *_ = diagnose(cluster_evidence(starts=(start,), shown_manager=K0s()))
    assert (first.rule, first.where, commands(first)) == ("CLU-032", "m4", ["etcdpilot doctor"])


def test_lost_data_is_named_while_the_unit_of_k0s_runs_without_etcd() -> None:
    start = replace(seen(3, SERVES, STOPS, data=EMPTY), runs=True, listeners=())
    first, *_ = diagnose(cluster_evidence(dead(3), starts=(start,), shown_manager=K0s()))
    assert (first.rule, first.where) == ("DATA-001", "m3")


def test_an_embedded_survivor_without_a_member_list_has_a_way_out() -> None:
    evidence = cluster_evidence(shown_manager=K0s())
    survivor = replace(dead(1), entry=None, signs=replace(dead(1).signs, has_leader=False))
    evidence = replace(evidence, members=(survivor,), entries=Unknown("no leader"))
    lost = next(each for each in diagnose(evidence) if each.rule == "CLU-003")
    assert str(lost.remedy).startswith("Start the members that are down")
    assert commands(lost)[-1] == "etcdpilot repair --rebuild"


def test_a_host_outside_the_member_list_waits_for_others_that_have_no_quorum() -> None:
    without_quorum = cluster_evidence(dead(1), dead(2), dead(3), starts=(outsider(**EMPTY),))
    for evidence in (without_quorum, all_down(outsider(**EMPTY), seen(2, SERVES, STOPS))):
        own = next(each for each in diagnose(evidence) if each.where == "m4")
        assert "the others" in str(own.remedy) and commands(own)[-1] == "etcdpilot doctor"


@pytest.mark.parametrize(
    ("line", "is_guessed"),
    [
        ("BindPaths=/disk:/var/lib/etcd", True),
        ("RootDirectory=/jail", True),
        ("BindPaths=/certificates:/etc/etcd /var/lib/etcd", False),
    ],
)
def test_an_empty_path_proves_nothing_if_the_unit_sees_another(tmp_path, line, is_guessed) -> None:
    unit = tmp_path / "etc/systemd/system/etcd.service"
    unit.parent.mkdir(parents=True)
    unit.write_text(f"[Service]\nExecStart=/usr/bin/etcd --data-dir /var/lib/etcd\n{line}\n")
    assert [each.is_data_guessed for each in find_own_etcds(tmp_path)] == [is_guessed]
