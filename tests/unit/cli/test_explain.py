"""`explain` takes a message or a log, in the forms in which people have them."""

from __future__ import annotations

import gzip
import json

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.model.errors import SpecError
from tests.unit.cli.explain_runs import BIND, FAILS, SERVES, TIME, explain, ids, zap

WORDINGS = (
    FAILS,
    f"2026-03-01 10:00:00.000000 C | etcdmain: {BIND}",
    f'{TIME}\tfatal\tetcdmain/etcd.go:204\tdiscovery failed\t{{"error": "{BIND}"}}',
    BIND,
    FAILS[:-2],
)
FORMS = {
    "short": lambda x: f"Mar  1 10:00:00 a etcd[7]: {x}",
    "short-iso": lambda x: f"2026-03-01T10:00:00+0000 a k3s[7]: {x}",
    "short-full": lambda x: f"Sun 2026-03-01 10:00:00 UTC a etcd[7]: {x}",
    "json": lambda x: json.dumps({"MESSAGE": x, "__REALTIME_TIMESTAMP": "1772359200000000"}),
    "kubectl": lambda x: f"[pod/a/etcd] {TIME} {x}",
    "compose": lambda x: f"\x1b[36metcd-1  | \x1b[0m{TIME} {x}",
    "docker": lambda x: json.dumps({"log": x + "\n", "time": TIME}),
    "cri": lambda x: f"{TIME} stderr F {x}",
    "k0s": lambda x: f'{TIME} a k0s[7]: time="t" level=info msg={json.dumps(x)} component=etcd',
}


@pytest.mark.parametrize("form", FORMS.values(), ids=FORMS)
def test_every_wording_is_found_in_every_form_of_a_log(form):
    code, (message,) = explain(*map(form, WORDINGS), form("\t/src/panic.go:1 +0x1"))
    assert (code, message["id"], message["count"]) == (0, "port-taken", len(WORDINGS))
    assert "10:00:00" in message["first"] and message["example"] == f"discovery failed: {BIND}"


SAVED = {
    "utf-16": lambda x: x.replace("\n", "\r\n").encode("utf-16"),
    "bom": lambda x: x.encode("utf-8-sig"),
    "from a web page": lambda x: x.replace(" ", "\xa0").encode(),
    "gzip": lambda x: gzip.compress(x.encode()),
    "after a crash": lambda x: x.encode().replace(b"\n", b"\n" + bytes(40_000)),
}


@pytest.mark.parametrize("saved", SAVED.values(), ids=SAVED)
def test_it_does_not_matter_how_a_log_was_saved(saved):
    assert explain(FAILS, FAILS, saved=saved) == explain(FAILS, FAILS)


@pytest.mark.parametrize(
    ("message", "entry"),
    [
        ("etcdserver: too many operations in txn request", "too-many-operations"),
        ("too many operations", "too-many-operations"),
        ("NOSPACE", "quota-exceeded"),
        ("Error: etcdserver: permission denied", "not-permitted"),
        ("--initial-cluster has a but missing from --initial-advertise", "peer-urls-differ"),
        ("E0301 10:00:00.1  1 status.go:71] received: etcdserver: no leader", "no-leader"),
        ("2026-03-01 10:00:00,1 ERROR: Error communicating with DCS", "no-endpoint-works"),
        ("etcd.service: Main process exited, code=exited, status=203/EXEC", "systemd-exec"),
        ("discovery failed", "start-failed"),
        ("discovery failed: the moon is full", "unknown"),
    ],
)
def test_a_single_message_is_explained(message, entry):
    code, (found,) = explain(argument=message)
    assert (found["id"], code) == (entry, int(entry == "unknown"))


@pytest.mark.parametrize("word", ["TLS-999", "tls_003", "nonsense", "--nonsense", " "])
def test_one_unknown_word_is_refused_as_a_code(word):
    with pytest.raises(SpecError, match="There is no code"):
        explain(argument=word)


def test_causes_come_before_their_consequences():
    assert ids(
        "etcd.service: start operation timed out. Terminating.",
        zap("warn", "failed to publish local member", error="etcdserver: request timed out"),
        zap("warn", "prober detected unhealthy status", error="connection refused"),
        zap("warn", "rejected connection", error="x509: certificate has expired"),
    ) == ["expired", "peer-unreachable", "not-published", "systemd-timeout"]


@pytest.mark.parametrize(
    ("lines", "is_over"),
    [
        ((FAILS, SERVES), True),
        ((FAILS, SERVES, FAILS), False),
        ((f"a | {FAILS}", f"b | {SERVES}"), False),
        ((zap("fatal", BIND, 20), SERVES), False),
        ((zap("warn", "slow fdatasync"), SERVES), False),
    ],
    ids=["started", "again", "another member", "reversed", "not about a start"],
)
def test_only_a_later_start_of_the_same_member_ends_a_failure(lines, is_over):
    assert [each["over"] for each in explain(*lines)[1]] == [is_over]


def test_many_unknown_lines_are_counted_and_do_not_hide_a_fatal_one():
    code, found = explain(*(zap("error", "z" * n) for n in range(1, 200)), zap("fatal", "odd"))
    assert (code, sum(each["count"] for each in found)) == (1, 200)
    assert len(found) < 15 and found[0]["example"] == "odd"


def test_a_sound_log_has_no_fault_and_another_text_is_unknown():
    assert explain(zap("warn", "simple token is not cryptographically signed"), SERVES) == (0, [])
    assert explain("some other", "kind of text") == explain() == (1, [])


@pytest.mark.parametrize(
    ("line", "meaning"),
    [
        (
            '2026-03-01 10:00:00.000000 I | embed: rejected connection from "10.0.0.9:4" '
            '(error "x509: certificate signed by unknown authority", ServerName "")',
            "another CA",
        ),
        (
            f'time="{TIME}" level=info msg="Failed to test data store connection: this server is '
            'a not a member of the etcd cluster. Found [a=https://10.0.0.1:2380]"',
            "present address",
        ),
        (zap("info", "some step", error=BIND), "port"),
        (zap("info", "db file is flocked by another process, or taking too long"), "lock"),
    ],
    ids=["etcd 3.4", "k3s", "only in the error", "without an alarming word"],
)
def test_a_known_fault_counts_at_the_level_info(line, meaning):
    code, (found,) = explain(line, line)
    assert code == 0 and meaning in found["meaning"]


def test_an_unknown_info_line_comes_last_and_changes_no_exit_code():
    code, found = explain(zap("info", "failed to paint the moon"), zap("warn", "slow fdatasync"))
    assert (code, [each["kind"] for each in found]) == (0, ["warning", "unknown"])


def test_the_usual_info_lines_are_no_fault_and_the_verdict_claims_no_more():
    lines = (
        "Opening bbolt db (/var/lib/etcd/member/snap/db) successfully",
        "set cluster version from store",
        "Detected member only in v3store but missing in v2store",
        "a2d1 [logterm: 1, index: 3, vote: 0] rejected MsgVote from 86f8 [logterm: 1, index: 3] at term 2",
    )
    result = CliRunner().invoke(main, ["explain", "-"], "\n".join(zap("info", x) for x in lines))
    assert result.exit_code == 0
    assert result.output.startswith("No known fault was found. Lines read: 4\nThese lines do not")


def test_a_line_cannot_control_the_terminal_or_show_a_password():
    line = zap("error", "odd \x1b]0;x\x07\nWhat to do: https://a:secret@b")
    text = CliRunner().invoke(main, ["explain", "-"], f"{line}\n{line}", color=False).output
    assert "odd ?]0;x? What to do: https://a:***@b" in text


@pytest.mark.parametrize("name", ["missing.log", "cut.gz"])
def test_a_file_that_cannot_be_read_is_named(tmp_path, name):
    (tmp_path / "cut.gz").write_bytes(gzip.compress(FAILS.encode())[:-20])
    with pytest.raises(SpecError, match=f"{name} cannot be read"):
        explain(argument=str(tmp_path / name))


@pytest.mark.parametrize(
    ("message", "entry"),
    [
        ("failed to create WAL: unlinkat /wal: device or resource busy", "wal-dir-fixed"),
        ("create wal error: mkdir /wal.tmp: permission denied", "wal-dir-fixed"),
        ("expected IP in URL for binding (https://:2380)", "no-host"),
        ("error: expected IP in URL for binding", "listen-no-address"),
        ("my etcd says Failed at step CHDIR", "systemd-chdir"),
        ("status=203/EXEC", "systemd-exec"),
        ("etcd.service: Changing group credentials failed: Invalid argument", "not-started"),
    ],
)
def test_a_message_is_known_as_people_quote_it(message, entry):
    assert ids(argument=message) == [entry]
