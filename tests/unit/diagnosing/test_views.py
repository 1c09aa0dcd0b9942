"""The first finding names a wrong option, and its edits bring back the sound files."""

from __future__ import annotations

import json
import re
from copy import replace
from pathlib import Path

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.diagnosing.views.member_mistakes import Mistake
from etcdpilot.diagnosing.views.mistake_findings import checked_together, views_of
from etcdpilot.hosts.scripts.script_output import Answers
from etcdpilot.lint.texts import Document
from etcdpilot.model.edits import Rejoin
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.starts import (
    BadFile,
    Crash,
    FileState,
    ListedFile,
    StartFault,
    UnitReport,
)
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.host_views import (
    parse_blocked_containers,
    with_key_pairs,
    with_right_cas,
)
from etcdpilot.observing.starts.unit_properties import journal_report
from lab.generators.broken.certificates import CA, FORMER_CA, ca_pem, key_pem, leaf_pem
from tests.unit.diagnosing.installed_files import (
    CONFIG,
    START,
    UNIT,
    after_edits,
    install,
    layouts,
)
from tests.unit.diagnosing.recent_logs import line, log
from tests.unit.diagnosing.sound_members import DATA, member, sound, start_of
from tests.unit.doctor_evidence import cluster_evidence, dead, entry
from tests.unit.features.lint.lint_runs import check
from tests.unit.start_evidence import EMPTY, SERVES, STOPS, all_down, fatal, seen

ENDS = fatal("a line that tells nothing")


def with_second(root: Path, second: InstalledMember, *lines: str, **changes):
    """Diagnose three members. With lines of a log, the second is down."""
    installed = (member(root, 1), second, member(root, 3))
    if not lines:
        return diagnose(cluster_evidence(installed=installed))
    starts = (start_of(second, *lines, **changes),)
    return diagnose(cluster_evidence(dead(2), installed=installed, starts=starts))


@pytest.mark.parametrize(
    "changes",
    [
        {"listen-peer-urls": "https://10.0.0.13:2380"},
        {"listen-peer-urls": "http://10.0.0.12:2380"},
        {"listen-client-urls": "https://10.0.0.12:2380"},
        {"initial-advertise-peer-urls": "10.0.0.12:2380"},
        {"advertise-client-urls": None},
        {"peer-key-file": None},
        {"cert-file": None, "cert-fiel": "/pki/m2.crt"},
        {"snapshot-count": "5k"},
        {"force-new-cluster": "true", "peer-key-file": None},
        sound(3) | {name: value for name, value in sound(2).items() if name.endswith("-file")},
    ],
    ids=lambda changes: str(changes)[:50],
)
def test_the_other_views_determine_the_right_value(tmp_path: Path, changes) -> None:
    first, *_ = with_second(tmp_path, member(tmp_path, 2, changes), ENDS)
    edits = first.facts.edits
    assert first.where == "m2" and not any(each.is_guess for each in edits)
    assert after_edits(tmp_path / "h2", edits).options == sound(2)


@pytest.mark.parametrize(("port", "count"), [(2379, 1), (2380, 1), (8080, 0)])
def test_a_container_that_needs_the_port_of_a_member_is_a_warning(tmp_path, port, count) -> None:
    errors = f"/idle \n/store listen tcp4 0.0.0.0:{port}: bind: address already in use"
    blocked = parse_blocked_containers(Answers([("containers", errors)]))
    findings = with_second(tmp_path, member(tmp_path, 2, blocked_containers=blocked))
    assert [x.where for x in findings if x.rule == "CLU-080"] == ["container store"] * count
    assert not any(each.severity.is_bad for each in findings)


def test_a_fault_of_all_members_is_one_finding_with_all_edits(tmp_path: Path) -> None:
    wrong = {"snapshot-count": None, "snapshot-cuont": "5000"}
    installed = tuple(member(tmp_path, n, wrong, "flags") for n in (1, 2, 3))
    first, *rest = diagnose(all_down(*(start_of(x, ENDS) for x in installed), installed=installed))
    assert first.rule == "LINT-001" and not any(each.facts.edits for each in rest)
    for number in (1, 2, 3):
        assert after_edits(tmp_path / f"h{number}", first.remedy.edits).options == sound(number)


def test_data_beside_the_data_directory_is_not_given_up(tmp_path: Path) -> None:
    found = with_second(
        tmp_path, member(tmp_path, 2, {"data-dir": f"{DATA}/new"}), ENDS, data=EMPTY
    )
    edits = [edit for each in found for edit in each.facts.edits]
    assert not any(isinstance(each, Rejoin) for each in edits)
    assert after_edits(tmp_path / "h2", edits).options == sound(2)


def test_an_old_copy_is_not_taken_for_lost_data(tmp_path: Path) -> None:
    second = member(tmp_path, 2, data_folders={"/var/lib/old-etcd"})
    first, *_ = with_second(tmp_path, second, ENDS, data=EMPTY)
    assert first.rule == "DATA-001"
    assert any(isinstance(each, Rejoin) for each in first.remedy.edits)
    assert "ETCD_INITIAL_CLUSTER_STATE" in str(first.remedy)


def test_a_misspelled_option_that_would_move_the_data_is_not_turned_on(tmp_path: Path) -> None:
    second = member(tmp_path, 2, {"wal-dri": "/fast", "force-new-clustr": "true"})
    edits = [x for each in with_second(tmp_path, second, ENDS) for x in each.facts.edits]
    assert not after_edits(tmp_path / "h2", edits).options.keys() & {"wal-dir", "force-new-cluster"}


def test_a_drop_in_without_its_section_is_named(tmp_path: Path) -> None:
    files = {UNIT: START, f"{UNIT}.d/a.conf": "Environment=ETCD_NAME=m2\n"}
    first, *_ = with_second(tmp_path, install(tmp_path / "h2", files), ENDS)
    assert "a.conf lacks the line [Service]" in first.what


@pytest.mark.parametrize("cut", [0, 3, 8])
def test_a_missing_backslash_within_the_quotes_of_a_shell_is_put_back(tmp_path: Path, cut) -> None:
    flags = [f"--{name}={value} \\\n" for name, value in sound(2).items()]
    flags[cut] = flags[cut].replace(" \\", "")
    text = f'[Service]\nExecStart=/bin/bash -c "/usr/bin/etcd {"".join(flags)[:-3]}"\n'
    unit = UnitReport(ending=Crash("", StartFault.SERVICE, "refused", failure="bad-setting"))
    first, *_ = with_second(tmp_path, install(tmp_path / "h2", {UNIT: text}), STOPS, unit=unit)
    assert first.rule == "LINT-005"
    assert after_edits(tmp_path / "h2", first.remedy.edits).options == sound(2)


def test_a_refused_value_is_the_cause_although_the_log_is_empty(tmp_path: Path) -> None:
    second = member(tmp_path, 2, {"listen-peer-urls": "https://m2.example:2380"}, "flags")
    first, *_ = with_second(tmp_path, second, "")
    assert "listen-peer-urls" in first.what


def test_the_missing_binary_of_a_script_is_named(tmp_path: Path) -> None:
    binary = BadFile("ExecStart", "/opt/etcd/etcd", FileState.MISSING)
    start = start_of(member(tmp_path, 2), STOPS, bad_files=(binary,))
    start = replace(start, location=replace(start.location, program=binary.path))
    first, *_ = diagnose(cluster_evidence(dead(2), starts=(start,)))
    assert "its binary /opt/etcd/etcd" in first.what


def test_a_binary_that_nohup_cannot_run_is_named(tmp_path: Path) -> None:
    refusal = "nohup: failed to run command '/opt/etcd': Permission denied"
    first, *_ = with_second(tmp_path, member(tmp_path, 2), SERVES, STOPS, refusal)
    assert "binary" in first.what and "/opt/etcd" in first.why and not first.facts.edits


@pytest.mark.parametrize(("version", "rule"), [("3.4.23", "VER-002"), ("3.5.21", "CLU-038")])
def test_a_panic_is_put_down_to_a_skipped_release(version, rule) -> None:
    start = seen(
        2, f"2026-01-01 10:00:00 I | etcdmain: etcd Version: {version}", "panic: not implemented"
    )
    assert diagnose(cluster_evidence(dead(2), starts=(start,)))[0].rule == rule


def test_lint_names_the_gateway_that_a_configuration_file_turns_off() -> None:
    file = Document("etcd.yml", f"name: a\ndata-dir: {DATA}\n")
    assert [x.option for x in check([file], (Version(3, 4, 23),))] == ["enable-grpc-gateway"]
    assert not check([file], (Version(3, 5, 21),))


def test_changed_files_are_reported_without_their_values(tmp_path: Path) -> None:
    second = member(tmp_path, 2, running=sound(2) | {"auth-token": "sesame"})
    (finding,) = with_second(tmp_path, second)
    assert (finding.rule, finding.severity.is_bad) == ("CLU-071", False)
    assert "auth-token" in finding.what and "sesame" not in repr(finding)


def test_an_option_that_only_one_member_lacks_is_a_warning(tmp_path: Path) -> None:
    (finding,) = with_second(tmp_path, member(tmp_path, 2, {"snapshot-count": None}))
    assert (finding.rule, finding.severity.is_bad) == ("CLU-070", False)


def test_a_flag_beside_a_configuration_file_moves_there(tmp_path: Path) -> None:
    files = {UNIT: f"{START} --max-txn-ops=500 --config-file {CONFIG}\n", CONFIG: "name: m2\n"}
    (finding,) = diagnose(cluster_evidence(installed=(install(tmp_path, files),)))
    assert after_edits(tmp_path, finding.remedy.edits).options["max-txn-ops"] == "500"


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"advertise-client-urls": "https://203.0.113.7:2379"},
        {"advertise-client-urls": "https://m2.example.com:2379"},
        {"listen-peer-urls": "https://0.0.0.0:2380", "initial-cluster-state": "existing"},
        {"cert-file": "/pki/renewed.crt", "initial-cluster-token": "other"},
    ],
    ids=["plain", "NAT", "name", "joined", "own paths"],
)
def test_sound_options_are_not_blamed(tmp_path: Path, changes) -> None:
    second = member(tmp_path, 2, changes)
    assert with_second(tmp_path, second) == ()
    assert with_second(tmp_path, second, SERVES, STOPS)[0].rule == "CLU-004"
    assert with_second(tmp_path, second, ENDS)[0].rule == "CLU-038"


def test_members_that_call_their_old_addresses_are_one_finding(tmp_path: Path) -> None:
    entries = cluster_evidence().entries.value
    old = tuple(replace(x, peer_urls=(f"https://10.9.9.{x.id}:2380",)) for x in entries)
    installed = tuple(member(tmp_path, n) for n in (1, 2, 3))
    starts = (start_of(each, runs=True, data={"stored": old}) for each in installed)
    first, *_ = diagnose(all_down(*starts, installed=installed))
    assert first.rule == "CLU-028" and "https://10.9.9.1:2380" in first.what


@pytest.mark.parametrize("host", ["", "${NODE_IP}"])
def test_a_missing_address_is_not_replaced_with_localhost(tmp_path: Path, host: str) -> None:
    urls = {name: f"https://{host}:2380" for name in sound(1) if name.endswith("-urls")}
    changes = urls | {"initial-cluster": f"m1=https://{host}:2380"}
    installed = tuple(member(tmp_path, n, changes, "flags") for n in (1, 2, 3))
    found = diagnose(all_down(*(start_of(x, ENDS) for x in installed), installed=installed))
    assert not any("localhost" in str(each.remedy) for each in found)
    assert ("does not set: NODE_IP" in found[0].what) == bool(host)


@pytest.mark.parametrize(
    ("view", "name"),
    [({"unresolved": {"n1"}}, "n1"), ({}, "n2")],
)
def test_a_peer_name_that_does_not_resolve_is_the_cause(tmp_path: Path, view, name) -> None:
    peers = {"initial-cluster": "m1=https://n1:2380,m2=https://n2:2380"}
    installed = tuple(
        member(tmp_path, n, peers | {"initial-advertise-peer-urls": f"https://n{n}:2380"}, **view)
        for n in (1, 2)
    )
    starts = (start_of(each, runs=True) for each in installed)
    lookup = line(5, "failed to reach the peer URL", "dial tcp: lookup n2 on x: no such host")
    logs = () if view else (log(1, lookup),)
    first, *_ = diagnose(all_down(*starts, installed=installed, logs=logs))
    assert f"do not resolve on its host: {name}." in first.what
    assert not first.facts.edits


def test_a_url_is_not_the_cause_of_a_denied_file(tmp_path: Path) -> None:
    second = member(tmp_path, 2, {"advertise-client-urls": "https://0.0.0.0:2379"})
    first, *rest = with_second(tmp_path, second, fatal(f"open {DATA}/.touch: permission denied"))
    assert (first.rule, first.cause) == ("DATA-020", None)
    assert "CLU-070" in [each.rule for each in rest]


def test_a_correction_that_keeps_the_failing_address_is_not_the_cause(tmp_path: Path) -> None:
    second = member(tmp_path, 2, {"advertise-client-urls": "https://10.0.0.12:2397"})
    line = fatal("listen tcp 10.0.0.12:2380: bind: address already in use")
    assert with_second(tmp_path, second, line, listeners=None)[0].rule == "CLU-034"


def test_a_localhost_that_resolves_to_another_machine_is_named_and_replaced(tmp_path: Path) -> None:
    wrong = {"listen-peer-urls": "https://10.0.0.12:2380,https://localhost:2380"}
    second = member(tmp_path, 2, wrong, resolved={"localhost": "10.9.9.9 STREAM localhost"})
    line = fatal("listen tcp 10.9.9.9:2380: bind: cannot assign requested address")
    first, *_ = with_second(tmp_path, second, line)
    assert "resolves to 10.9.9.9" in first.what and "/etc/hosts" in first.why
    options = after_edits(tmp_path / "h2", first.facts.edits).options
    assert options["listen-peer-urls"] == "https://10.0.0.12:2380,https://127.0.0.1:2380"


def journal(served: dict[str, str], ending: str = ENDS):
    """Log a run that has served with these flags, and then one that has failed with others."""
    messages = []
    for run, options, last in (("a", served, SERVES), ("b", {"max-wals": "x"}, ending)):
        start = {"msg": "Running: ", "args": ["etcd", *(f"--{x}={y}" for x, y in options.items())]}
        messages += [(run, json.dumps(start, separators=(",", ":"))), (run, last)]
    entries = (
        {"MESSAGE": x, "INVOCATION_ID": run, "__REALTIME_TIMESTAMP": 1} for run, x in messages
    )
    return Known(journal_report("\n".join(map(json.dumps, entries))))


def certain_edits(evidence):
    return [each for each in diagnose(evidence)[0].facts.edits if not each.is_guess]


def corrected(root: Path, only: InstalledMember, **changes):
    """Return the options after the certain edits, when no other member can be compared."""
    edits = certain_edits(all_down(start_of(only, ENDS, **changes), installed=(only,)))
    return after_edits(root / only.host, edits).options


@pytest.mark.parametrize(
    ("name", "wrong", "right"),
    [
        ("auto-compaction-retention", "7d", "168h"),
        ("snapshot-count", "10k", "10000"),
        ("snapshot-count", "", None),
        ("quota-backend-bytes", "8", "8"),
        ("election-timeout", "5", "5"),
        ("pre-vote", "enabled", "true"),
        ("max-request-bytes", "1536", "1536"),
        ("log-level", "infoo", "info"),
        ("grpc-keepalive-timeout", "20", "20s"),
        ("grpc-keepalive-timeout", "3", "3"),
        ("election-timeout", "1000000", "1000000"),
        ("force-new-cluster", "enabled", "enabled"),
    ],
)
def test_only_a_value_with_one_reading_is_converted(tmp_path: Path, name, wrong, right) -> None:
    assert corrected(tmp_path, member(tmp_path, 1, {name: wrong}, "flags")).get(name) == right


@pytest.mark.parametrize(
    ("name", "wrong"),
    [("snapshot-count", "many"), ("heartbeat-interval", "1000"), ("data-dir", "/new")],
)
def test_the_journal_has_the_value_that_last_worked(tmp_path: Path, name, wrong) -> None:
    only = member(tmp_path, 1, {name: wrong}, "flags")
    assert corrected(tmp_path, only)[name] == wrong
    assert corrected(tmp_path, only, log=journal(sound(1))) == sound(1)


@pytest.mark.parametrize(
    "changes",
    [
        {"cert-file": "/pki/m1.key", "key-file": "/pki/m1.crt"},
        {"peer-cert-file": None},
        {"key-file": "/ssl/m1.key"},
        {"key-file": "/pki/other.key"},
    ],
    ids=["swapped", "unset", "wrong path", "another key"],
)
def test_a_certificate_and_its_key_are_found_by_their_content(tmp_path: Path, changes) -> None:
    only = member(tmp_path, 1, changes)
    for name in ("m1", "other"):
        install(
            tmp_path / "h1", {f"/pki/{name}.crt": leaf_pem(name), f"/pki/{name}.key": key_pem(name)}
        )
    assert corrected(tmp_path, with_key_pairs(only)) == sound(1)


def test_starting_empty_members_is_a_guess_because_journals_get_lost_too(tmp_path: Path) -> None:
    installed = tuple(member(tmp_path, n, data_folders=set()) for n in (1, 2, 3))
    first, *_ = diagnose(
        all_down(*(start_of(x, data=EMPTY) for x in installed), installed=installed)
    )
    assert [x.target.host for x in first.facts.edits if x.is_guess] == ["h1", "h2", "h3"]


def test_a_working_member_that_advertises_its_neighbour_is_corrected(tmp_path: Path) -> None:
    second = member(tmp_path, 2, {"advertise-client-urls": "https://10.0.0.13:2379"})
    first, *_ = with_second(tmp_path, second)
    assert after_edits(tmp_path / "h2", first.facts.edits).options == sound(2)


def test_no_data_is_given_up_while_another_member_forces_a_new_cluster(tmp_path: Path) -> None:
    installed = (member(tmp_path, 1, {"force-new-cluster": "true"}), member(tmp_path, 2))
    start = start_of(
        installed[1], fatal("the member has been permanently removed from the cluster")
    )
    findings = diagnose(cluster_evidence(dead(2), installed=installed, starts=(start,)))
    (removed,) = (each for each in findings if each.rule == "CLU-031")
    assert [each.verb for each in removed.remedy.commands] == ["doctor"]


def test_lost_options_come_back_from_the_journal(tmp_path: Path) -> None:
    only = member(tmp_path, 1, dict.fromkeys(sound(1)))
    assert corrected(tmp_path, only) == {}
    assert corrected(tmp_path, only, log=journal(sound(1))) == sound(1)


@pytest.mark.parametrize(
    ("layout", "old", "new"),
    [
        ("variables", "(?s).*", ""),
        ("drop-in", "(?s).*", ""),
        ("config", "(?s).*", ""),
        ("variables", "LISTEN_CLIENT_URLS=", 'LISTEN_CLIENT_URLS="'),
        ("drop-in", r"\[Service\]", ""),
        ("config", "listen-client", "\tlisten-client"),
        ("drop-in", '2379"', "2379"),
        ("config", "listen-client", "  listen-client"),
    ],
)
def test_a_file_that_is_empty_or_misread_is_mended(tmp_path: Path, layout, old, new) -> None:
    files = layouts(sound(2))[layout]
    *_, path = files
    files[path] = re.sub(old, new, files[path])
    second = member(tmp_path, 2, layout=layout)
    second = replace(install(tmp_path / "h2", files), seen=second.seen)
    edits = with_second(tmp_path, second, ENDS)[0].facts.edits
    assert edits[0].path == path and not any(each.is_guess for each in edits)
    assert after_edits(tmp_path / "h2", edits).options == sound(2)


def test_lost_options_are_not_taken_from_peers_that_disagree(tmp_path: Path) -> None:
    second = member(tmp_path, 2, dict.fromkeys(sound(2)))
    installed = (member(tmp_path, 1, {"snapshot-count": "7"}), second, member(tmp_path, 3))
    starts = (start_of(second, ENDS),)
    assert not certain_edits(cluster_evidence(dead(2), installed=installed, starts=starts))


@pytest.mark.parametrize(
    ("own", "third", "signer", "is_copied"),
    [
        (None, CA, CA, True),
        ("", CA, CA, True),
        (FORMER_CA, CA, CA, True),
        (CA, CA, CA, False),
        (None, FORMER_CA, CA, False),
        (None, CA, FORMER_CA, False),
    ],
)
def test_a_ca_is_copied_only_if_all_evidence_agrees(tmp_path: Path, own, third, signer, is_copied):
    installed = [member(tmp_path, n, {"peer-trusted-ca-file": "/pki/ca.crt"}) for n in (1, 2, 3)]
    for number, ca in enumerate((CA, own, third), 1):
        files = {} if ca is None else {"/pki/ca.crt": ca and ca_pem(ca)}
        install(tmp_path / f"h{number}", files | {"/pki/m2.crt": leaf_pem("m2", ca=signer)})
    installed[1] = with_right_cas(installed[1], installed)
    starts = (start_of(installed[1], ENDS),)
    edits = certain_edits(cluster_evidence(dead(2), installed=tuple(installed), starts=starts))
    assert [each.after for each in edits[:1]] == ([ca_pem(CA)] if is_copied else [])


def test_a_member_that_runs_with_only_the_defaults_of_its_package_is_named(tmp_path: Path) -> None:
    bare = member(tmp_path, 2, dict.fromkeys(sound(2).keys() - {"name", "data-dir"}))
    first, *_ = with_second(tmp_path, bare)
    assert first.severity.is_bad and "Its options are missing" in first.what


def test_the_cause_of_a_failed_job_is_in_its_field_panic() -> None:
    line = '{"level":"panic","msg":"execute job failed","panic":"invalid downgrade"}'
    assert diagnose(all_down(seen(1, line)))[0].rule == "DATA-019"


@pytest.mark.parametrize("lines", [(), (fatal("error listing data dir: /var/lib/etcd"),)])
def test_an_empty_data_directory_of_root_is_handed_over(lines) -> None:
    folder = ListedFile(DATA, 4096, 0, "root", 0o40700, 0.0)
    (edit,) = certain_edits(all_down(seen(1, *lines, data=EMPTY, files=(folder,))))
    assert (edit.path, edit.owner) == (f"{DATA}/", "etcd:")


@pytest.mark.parametrize(
    ("revision", "logged", "rejoins"), [(1, 3, True), (1, 9, True), (7, 3, False)]
)
def test_data_without_a_write_is_no_loss(revision, logged, rejoins) -> None:
    start = seen(2, data={"cluster_id": "ff", "revision": revision, "logged": logged})
    assert bool(certain_edits(cluster_evidence(dead(2), starts=(start,)))) == rejoins


@pytest.mark.parametrize("lost", [{}, {"client-cert-auth": "true"}], ids=["unused", "used"])
def test_an_environment_file_that_gave_nothing_may_be_missing(tmp_path: Path, lost) -> None:
    line = "etcd.service: Failed to load environment files: No such file or directory"
    start = start_of(
        member(tmp_path, 1),
        log=journal(sound(1) | lost, line),
        unit=UnitReport(files=((UNIT, f"{START}\nEnvironmentFile=/gone\n"),)),
        bad_files=(BadFile("EnvironmentFile", "/gone", FileState.MISSING),),
    )
    (edit,) = diagnose(all_down(start))[0].facts.edits
    assert edit.after.endswith("=-/gone\n") and edit.is_guess == bool(lost)


@pytest.mark.parametrize(("flags", "texts"), [("", ["[Service]\n"]), (" --name=b", [])])
def test_a_second_command_is_removed_if_it_adds_nothing(flags, texts) -> None:
    line = "etcd.service: Service has more than one ExecStart= setting. Refusing."
    files = ((UNIT, f"{START} --name=a\n"), (f"{UNIT}.d/a.conf", f"{START}{flags}\n"))
    edits = certain_edits(all_down(seen(1, line, unit=UnitReport(files=files))))
    assert [each.after for each in edits] == texts


def test_members_without_names_keep_their_findings(tmp_path: Path) -> None:
    installed = tuple(install(tmp_path / f"h{n}", {UNIT: START}) for n in (1, 2, 3))
    first, *_ = diagnose(all_down(*(start_of(x, ENDS) for x in installed), installed=installed))
    assert "Its options are missing" in first.what


@pytest.mark.parametrize(("served", "is_restored"), [(1, True), (7, False)])
def test_lost_options_come_back_unless_the_host_has_moved(tmp_path, served, is_restored) -> None:
    bare = member(tmp_path, 1, dict.fromkeys(sound(1).keys() - {"name", "data-dir"}))
    start = start_of(bare, log=journal(sound(served), ENDS))
    findings = diagnose(all_down(start, installed=(bare,)))
    (lost,) = (each for each in findings if "Its options are missing" in each.what)
    assert bool(lost.facts.edits) == is_restored


def test_an_empty_key_in_a_section_is_not_set(tmp_path: Path) -> None:
    files = layouts({"name": "m1", "peer-transport-security": "\n  cert-file:"})["config"]
    assert "peer-cert-file" not in install(tmp_path, files).options


@pytest.mark.parametrize(("listed", "is_blamed"), [(2390, False), (2380, True)])
def test_the_member_list_outvotes_the_options_of_the_first_start(tmp_path, listed, is_blamed):
    second = member(tmp_path, 2, {"listen-peer-urls": "https://10.0.0.12:2390"})
    stored = (replace(entry(2), peer_urls=(f"https://10.0.0.12:{listed}",)),)
    start = start_of(second, data={"stored": stored}, runs=True)
    findings = diagnose(all_down(start, installed=(second,)))
    assert any(each.rule == "CLU-070" for each in findings) is is_blamed


def test_a_corrected_client_url_keeps_its_port(tmp_path: Path) -> None:
    wrong = {
        "listen-client-urls": "https://10.0.0.13:10805",
        "advertise-client-urls": "https://localhost:10805",
    }
    first, *_ = with_second(tmp_path, member(tmp_path, 2, wrong), ENDS)
    options = after_edits(tmp_path / "h2", first.remedy.edits).options
    assert {options[each] for each in wrong} == {"https://10.0.0.12:10805"}


@pytest.mark.parametrize(
    ("changes", "of_third", "is_offered"),
    [
        ({"name": "m3"}, {}, False),
        ({"initial-advertise-peer-urls": "https://10.0.0.13:2380"}, {}, False),
        ({"initial-advertise-peer-urls": "https://localhost:2380"}, {}, False),
        ({"snapshot-count": "9"}, {}, False),
        ({"snapshot-count": "9"}, {"snapshot-count": "9"}, True),
    ],
)
def test_a_correction_must_fit_those_of_the_others(tmp_path, changes, of_third, is_offered) -> None:
    installed = tuple(member(tmp_path, n) for n in (1, 2, 3))
    first, second, third = views_of(cluster_evidence(installed=installed))
    own, other = (Mistake("CLU-070", "", "", each) for each in (changes, of_third))
    (checked,) = checked_together({first: [], second: [own], third: [other]})[second]
    assert (bool(checked.changes), bool(checked.todo)) == (is_offered, not is_offered)


@pytest.mark.parametrize("local", [(1,), (1, 3)], ids=["one host", "tunnels between two"])
def test_a_loopback_peer_url_is_reported_at_the_member_that_has_it(tmp_path, local) -> None:
    installed = tuple(member(tmp_path, n) for n in (1, 2, 3))
    entries = tuple(
        replace(entry(n), peer_urls=(f"https://localhost:238{n}",)) if n in local else entry(n)
        for n in (1, 2, 3)
    )
    starts = (start_of(installed[1], ENDS, data=EMPTY),)
    evidence = cluster_evidence(dead(2), installed=installed, starts=starts, entries=Known(entries))
    first, *_ = diagnose(evidence)
    assert first.where == ("m1" if len(local) == 1 else "m2")


@pytest.mark.parametrize("is_corrected", [False, True])
def test_no_later_diff_takes_a_corrected_peer_url_back(tmp_path: Path, is_corrected) -> None:
    wrong = {"initial-cluster": sound(2)["initial-cluster"].replace("10.0.0.12", "localhost")}
    if not is_corrected:
        wrong["initial-advertise-peer-urls"] = "https://localhost:2380"
    lines = () if is_corrected else (ENDS,)
    first, *_ = with_second(tmp_path, member(tmp_path, 2, wrong), *lines)
    assert after_edits(tmp_path / "h2", first.remedy.edits).options == sound(2)
