"""`lint --fix` changes what it corrects, and nothing else."""

from __future__ import annotations

from codecs import BOM_UTF8

import pytest

from etcdpilot.lint.linter import UnsafeCorrection
from etcdpilot.lint.start_settings import Setting
from etcdpilot.lint.texts import Edit, Place
from etcdpilot.model.errors import SpecError
from tests.unit.features.lint.lint_runs import corrected, found_in, run

START = "ExecStart=/usr/bin/etcd --name=a --data-dir=/d\n"
POD = "apiVersion: v1\nkind: Pod\nspec:\n  containers:\n  - name: etcd\n"
FLAGS = "    command: [etcd, --name=a, --data-dir=/d]\n"
CONFIG = "data-dir: /srv/Müller\U0001f600\n"


def unit(*lines):
    return "[Service]\nDescription=Größe \U0001f600\n" + "".join(f"{line}\n" for line in lines)


def environment(before, after):
    return "etcd.service", unit(*before) + START, unit(*after) + START


# The name of a file, its text, and its text after the correction.
CASES = {
    "the only variable of a line": environment(
        ["Environment=GOGC=50", "Environment=ETCD_NAME=a"], ["Environment=GOGC=50"]
    ),
    "all variables of a line": environment(
        ["Environment=GOGC=50", 'Environment="ETCD_NAME=a" \\', "  ETCD_DATA_DIR=/d"],
        ["Environment=GOGC=50"],
    ),
    "some variables of a line": environment(
        ["Environment=ETCD_NAME=a 'WHO=Zoë B' ETCD_DATA_DIR=/d"], ["Environment='WHO=Zoë B'"]
    ),
    "the last variable of a continued line": environment(
        ["Environment=GOGC=50 \\", "  ETCD_NAME=a"], ["Environment=GOGC=50"]
    ),
    "variables in quotes": environment(
        ['Environment="ETCD_HEARTBEAT_INTERVAL=100" ETCD_QUOTA_BACKEND_BYTES="8GiB"'],
        ['Environment="ETCD_HEARTBEAT_INTERVAL=100" ETCD_QUOTA_BACKEND_BYTES="8589934592"'],
    ),
    "a variable that its flag passes on": (
        "etcd.service",
        unit("Environment=ETCD_NAME=a", "ExecStart=/bin/etcd --name=${ETCD_NAME} --data-dir=/d"),
        unit("Environment=ETCD_NAME=a", "ExecStart=/bin/etcd --data-dir=/d"),
    ),
    "flags without their equals signs": (
        "etcd.service",
        unit("ExecStart=/bin/etcd --name:a --data-dir/d --snapshot-count9000"),
        unit("ExecStart=/bin/etcd --name=a --data-dir=/d --snapshot-count=9000"),
    ),
    "a comment behind a backslash": (
        "etcd.service",
        unit("ExecStart=/bin/etcd \\", "  --name a \\ # first member", "  --data-dir /d"),
        unit("ExecStart=/bin/etcd \\", "  --name a \\", "  --data-dir /d"),
    ),
    "a configuration file": (
        "etcd.conf.yml",
        f"{CONFIG}quota-backend-bytes: 8GiB\n'heartbeat-intervl': 100\n",
        f"{CONFIG}quota-backend-bytes: 8589934592\n'heartbeat-intervl': 100\n",
    ),
    "a map in one line": (
        "etcd.conf.yml",
        f"{CONFIG}peer-transport-security: {{auto-tls: true, cert-file: /c, key-file: /k}}\n",
        f"{CONFIG}peer-transport-security: {{cert-file: /c, key-file: /k}}\n",
    ),
    "a new line at the end": (
        "etcd.conf.yml",
        f"{CONFIG}auto-compaction-retention: 1h",
        f"{CONFIG}auto-compaction-retention: 1h\nauto-compaction-mode: periodic\n",
    ),
    "the variables of a pod": (
        "etcd.yaml",
        f"{POD}    env:\n    - name: ETCD_NAME\n      value: a\n"
        f"    - name: ETCD_HEARTBEAT_INTERVL\n      value: '100'\n{FLAGS}",
        f"{POD}    env:\n    - name: ETCD_HEARTBEAT_INTERVL\n      value: '100'\n{FLAGS}",
    ),
    "the arguments of a pod": (
        "etcd.yaml",
        f'{POD}    command: [etcd]\n    args: [--name=a, "--name=a", "--datadir=/d"]\n',
        f'{POD}    command: [etcd]\n    args: ["--name=a", "--data-dir=/d"]\n',
    ),
    "an exported variable": (
        "start.sh",
        "export ETCD_NAME=a\netcd --name=a --data-dir=/d\n",
        "etcd --name=a --data-dir=/d\n",
    ),
    "an exported variable between commands": (
        "start.sh",
        "cd /d && export ETCD_NAME=a && etcd --name=a --data-dir=/d\n",
        "cd /d && : && etcd --name=a --data-dir=/d\n",
    ),
}
FORMS = {
    "plain": str.encode,
    "byte-order mark and CRLF": lambda text: BOM_UTF8 + text.replace("\n", "\r\n").encode(),
}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("case", CASES)
def test_a_file_is_corrected_and_keeps_its_form(case, form, tmp_path):
    name, before, after = CASES[case]
    if name.endswith(".sh") and form != "plain":
        after = before  # a shell misreads it, so nothing is removed
    path = tmp_path / name
    path.write_bytes(FORMS[form](before))
    path.chmod(0o750)
    run("--fix", "--yes", str(path))
    assert path.read_bytes() == FORMS[form](after)
    assert path.stat().st_mode & 0o777 == 0o750


def test_a_heartbeat_that_fits_no_election_timeout_is_shortened(tmp_path):
    path = tmp_path / "etcd.conf.yml"
    path.write_text("name: a\ndata-dir: /d\nheartbeat-interval: 100000\n")
    assert "Set heartbeat-interval to 100 on" in run(str(path)).output


def test_lines_keep_their_own_ends_in_a_file_that_mixes_them(tmp_path):
    path = tmp_path / "etcd.conf.yml"
    path.write_bytes(b"name: a\r\ndata-dir: /d\nheartbeat-interval: 100ms\n")
    run("--fix", "--yes", str(path))
    assert path.read_bytes() == b"name: a\r\ndata-dir: /d\nheartbeat-interval: 100\n"


def test_a_comment_behind_a_backslash_is_one_finding():
    (finding,) = found_in(CASES["a comment behind a backslash"][1])
    assert "comment" in finding.what


def test_a_byte_order_mark_hides_the_first_line_of_an_environment_file(tmp_path):
    path = tmp_path / "etcd.env"
    path.write_bytes(BOM_UTF8 + b"ETCD_DATA_DIR=/d\nETCD_HEARTBEAT_INTERVL=100\n")
    said = run(str(path)).output
    assert ":1: error LINT-003 ETCD_DATA_DIR has a byte-order mark" in said
    assert ":2: warning LINT-001" in said


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("etcd.conf.yml", f"{CONFIG}snapshot-count: 2000\nsnapshot-cont: 1000\n"),
        ("etcd.conf.yml", f"{CONFIG}name: a\nsnapshot-coun: 2000\nsnapshot-cont: 1000\n"),
        (
            "etcd.conf.yml",
            f"{CONFIG}client-transport-security:\n  cert-file: /c\n  key-file: /k\ncert-file: /old\n",
        ),
        ("etcd.env", "ETCD_DATA_DIR=/d\nETCD_NAME=a\nETCD_NAMES=a,b,c\n"),
        ("etcd.service", unit("ExecStart=/bin/etcd --name=a --data-dir=/d --datadir=/e")),
        (
            "start.sh",
            "etcd --data-dir=/d --compaction-batch-limit=2 --experimental-compaction-batch-limit=3\n",
        ),
        ("etcd.env", "ETCD_CA_FILE=ca.pem\n"),
        ("etcd.env", "ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:2379,http://a.invalid:2379\n"),
        ("etcd.env", "ETCD_AUTO_TLS=true\nETCD_CERT_FIL=/c\n"),
        ("etcd.env", "ETCD_FORCE_NEW_CLUSTER=yes\n"),
        ("etcd.env", "ETCD_DATA_DIR=\u201c/d\u201d\n"),
        ("etcd.yml", f"{CONFIG}client-cert-auth: true\n"),
        (
            "etcd.yml",
            "name: b\ninitial-advertise-peer-urls: http://a:1\ninitial-cluster: a=http://a:1,b=http://b:1\n",
        ),
        (
            "etcd.service",
            unit("Environment=ETCD_DATA_DIR=/d", "ExecStart=/bin/etcd", " --data-dir=/d"),
        ),
        ("etcd.service", unit("Environment=ETCD_DATA_DIR=/e") + START),
        ("etcd.yaml", f"{POD}    command: [etcd, --quota-backend-bytes, 2GiB]\n"),
        ("join.sh", "etcdctl member add a http://a:2380\n"),
        ("clean.sh", "etcdctl rm -r /old\n"),
        ("lock.sh", "etcdctl mk /lock me\n"),
        ("lock.sh", "etcdctl update /lock me\n"),
    ],
)
def test_a_guess_is_never_written(name, text, tmp_path):
    path = tmp_path / name
    path.write_text(text)
    said = run("--fix", "--yes", "--etcd-version", "3.7", str(path))
    assert " LINT-00" in said.output
    assert path.read_text() == text


@pytest.mark.parametrize("name", ["ETCD_FORCE_NEW_CLUSTR", "ETCD_UNSAFE_NO_FSYNK"])
def test_a_correction_never_turns_on_an_option_that_loses_data(name, tmp_path):
    path, text = tmp_path / "etcd.env", f"ETCD_NAME=a\nETCD_DATA_DIR=/d\n{name}=true\n"
    path.write_text(text)
    assert "Remove it. As ETCD_" in run("--fix", "--yes", "--etcd-version", "3.6", str(path)).output
    assert path.read_text() == text


def test_two_unknown_options_are_not_taken_for_the_same():
    script = "export ETCD_ZQX=1\netcd --data-dir=/d --wwwwqq=1\n"
    assert [each.option for each in found_in(script, "start.sh")] == ["--wwwwqq"]


def test_the_correction_of_a_recursive_removal_says_that_a_prefix_is_wider():
    (finding,) = found_in("etcdctl rm -r /a\n", "clean.sh")
    assert "also deletes /ab" in str(finding.remedy)


def refusal(path, text):
    path.write_text(text)
    error = run("--fix", "--yes", str(path)).exception
    assert isinstance(error, UnsafeCorrection) and path.read_text() == text
    return error.why


def test_a_variable_is_not_removed_if_another_flag_needs_it(tmp_path):
    start = "ExecStart=/bin/etcd --name=a --data-dir=/srv/${ETCD_NAME}"
    assert "--data-dir" in refusal(
        tmp_path / "etcd.service", unit("Environment=ETCD_NAME=a", start)
    )


@pytest.mark.parametrize("other", ["echo $ETCD_NAME", "etcd --data-dir=/e"])
def test_a_variable_is_not_removed_if_another_command_needs_it(other, tmp_path):
    script = f"export ETCD_NAME=a\netcd --name=a --data-dir=/d\n{other}\n"
    assert "ETCD_NAME" in refusal(tmp_path / "start.sh", script)


@pytest.mark.parametrize(
    ("case", "wrong_place"),
    [
        ("the only variable of a line", lambda setting: setting.place),
        ("some variables of a line", lambda setting: setting.place.whole_lines),
        ("a map in one line", lambda setting: setting.place.whole_lines),
    ],
)
def test_a_removal_that_takes_more_with_it_is_refused(case, wrong_place, tmp_path, monkeypatch):
    removal = property(lambda setting: Edit(wrong_place(setting), "", setting.place))
    monkeypatch.setattr(Setting, "removal", removal)
    name, before, _ = CASES[case]
    assert refusal(tmp_path / name, before)


def test_edits_at_wrong_offsets_are_refused(tmp_path, monkeypatch):
    def too_early(fragment, node):
        start, end = node.start_mark.index, node.end_mark.index
        return Place(fragment.document, max(start - 1, 0), end - 1)

    monkeypatch.setattr("etcdpilot.lint.yaml_files.place_of", too_early)
    name, before, _ = CASES["a map in one line"]
    assert refusal(tmp_path / name, before)


def test_a_file_that_was_saved_again_meanwhile_is_not_overwritten(tmp_path, monkeypatch):
    name, before, _ = CASES["a configuration file"]
    path = tmp_path / name
    path.write_text(before)
    monkeypatch.setattr(
        "etcdpilot.console.changing.dialog.confirm", lambda _: path.write_text("newer")
    )
    assert isinstance(run("--fix", str(path)).exception, SpecError)
    assert path.read_text() == "newer"


@pytest.mark.parametrize(
    "flag", ["--peer-cert-file=/etc/peer.pem", "--listen-metrics-urls=http://127.0.0.1:2381"]
)
def test_a_flag_without_its_equals_sign_gets_one_and_is_not_missed(flag):
    peers = "--listen-peer-urls=https://10.0.1.10:2380 --peer-key-file=/etc/key.pem"
    right = unit(f"{START.strip()} {flag} {peers if 'peer' in flag else ''}")
    wrong = right.replace(flag, flag.replace("=", ""))
    assert corrected(wrong) == corrected(right)
    assert len(found_in(wrong)) == len(found_in(right)) + 1


@pytest.mark.parametrize("more", ["http://127.0.0.1:2381", "${OF_ANOTHER_FILE}"])
def test_no_diff_drops_what_a_flag_adds_to_its_variable(more):
    variable = "ETCD_LISTEN_METRICS_URLS"
    text = unit(
        f"Environment={variable}=http://10.0.1.10:2381",
        f"{START.strip()} --listen-metrics-urls=${{{variable}}},{more}",
    )
    assert "LINT-003" in {each.rule for each in found_in(text)}
    assert more in corrected(text) and "10.0.1.10" in corrected(text)
