"""Users' files are read in one place, which knows every way of saving them and has limits."""

from __future__ import annotations

import ast
import gzip
import io
from copy import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

import etcdpilot
from etcdpilot.files import user_files
from etcdpilot.libs.saved_text import changed_lines, saved_like, text_of
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import (
    CFSSL_JSON,
    CONFD_TOML,
    EXPORT_LINE,
    INPUT_KINDS,
    LINTED_FILE,
    LOG_FILE,
)
from lab.support.samples.saved_forms import TEXTS

PACKAGE = Path(etcdpilot.__file__).parent
TEXT = "name: Müller\n\n  größe: 1\n"

# These read files of the system, of etcd or of etcdpilot itself.
NOT_OF_USERS = (
    "hosts/",
    "libs/",
    "releases/",
    "catalog/lookup.py",
    "cli/pki/request.py",
    "clusterfile/checked_file_cache.py",
    "etcd/transport/tls_context.py",
    "features/confd/templates/world.py",
    "features/confd/resource_update.py",
    "features/dashboard/logins_and_sessions.py",
    "files/scripts.py",
    "model/etcd/metric_table.py",
    "observing/installed/local_consumers.py",
    "observing/state_reading.py",
    "observing/probes/sockets.py",
    "rendering/container_runs.py",
    "state/adoptions.py",
    "state/generation_records.py",
    "state/lease.py",
    "state/runs.py",
    "state/schedules.py",
    "state/last_copy.py",
    "state/store.py",
    "state/upkeep_notes.py",
    "workflows/context/cluster_file.py",
    "workflows/context/machines.py",
    "workflows/timers/systemd_timer.py",
)


def other_ways_to_read(tree: ast.AST):
    for node in ast.walk(tree):
        if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Attribute):
            continue
        if not any(word in node.func.attr for word in ("read", "load")):
            continue  # most calls; to write them all as text takes seconds
        called, first = ast.unparse(node.func), ast.unparse(node.args[0]) if node.args else ""
        if (
            (node.func.attr in ("read_text", "read_bytes") and not node.args)
            or called in ("tomllib.loads", "tomllib.load", "yaml.safe_load", "json.load")
            or ("sys.stdin" in called and "read" in node.func.attr)
        ):
            yield called
        elif node.func.attr == "load_cert_chain" and first not in ("chain", "certificates"):
            yield called  # these two are pipes with clean PEM
        elif "load_pem_x509" in node.func.attr and not first.startswith("certificate_request("):
            yield called


def test_nothing_but_the_readers_reads_a_file_of_the_user():
    """Use `files.user_files`, or add the file to NOT_OF_USERS."""
    found = [
        f"{name}: {call}"
        for path in PACKAGE.rglob("*.py")
        if (name := path.relative_to(PACKAGE).as_posix()) != "files/user_files.py"
        and not name.startswith(NOT_OF_USERS)
        for call in other_ways_to_read(ast.parse(path.read_text()))
    ]
    assert found == []


def test_other_ways_to_read_are_recognised():
    code = "Path(a).read_text(); sys.stdin.buffer.read(); c.load_cert_chain(path); read_text(a, B)"
    assert len(list(other_ways_to_read(ast.parse(code)))) == 3


@pytest.mark.parametrize("form", TEXTS)
def test_every_saved_form_is_the_same_text_and_is_written_back_as_it_was(form, tmp_path):
    saved = TEXTS[form](TEXT)
    (tmp_path / "a").write_bytes(saved)
    assert user_files.read_text(tmp_path / "a", LINTED_FILE) == TEXT
    assert "".join(line for _, line in lines_of(saved)) == TEXT
    assert saved_like(saved, TEXT + "more\n") == TEXTS[form](TEXT + "more\n")


@pytest.mark.parametrize("form", TEXTS)
def test_every_saved_form_is_the_same_password(form, tmp_path):
    (tmp_path / "a").write_bytes(TEXTS[form]("pass wört\n"))
    assert user_files.read_password(tmp_path / "a") == "pass wört"
    assert user_files.read_secret(tmp_path / "a") == "pass wört".encode()


@pytest.mark.parametrize(
    "secret", [b"\x81\r\xff\0\1", b"\x81\0\x91\x42\1", b"\0\x81\x42\x91\1", b"a\0"]
)
@pytest.mark.parametrize("end", [b"", b"\n"])
def test_a_passphrase_of_random_bytes_stays_as_it_is(tmp_path, secret, end):
    (tmp_path / "a").write_bytes(secret + end)
    assert user_files.read_secret(tmp_path / "a") == secret


@pytest.mark.parametrize("password", ["a", "é", "ab", "密码", "пароль", "+ADw-", "~{ab~}"])
def test_short_utf_8_is_never_taken_for_another_encoding(tmp_path, password):
    (tmp_path / "a").write_bytes(password.encode())
    assert user_files.read_password(tmp_path / "a") == password


def lines_of(saved, kind=EXPORT_LINE):
    return list(user_files.read_lines(io.BytesIO(saved), "keys.jsonl", kind))


@pytest.mark.parametrize(
    ("saved", "cause", "cure"),
    [
        (gzip.compress(b"a", mtime=0), "gzip", "gunzip"),
        (b"PK\x03\x04rest", "zip archive", "plain text"),
        ("first\n# Müller\n".encode("latin-1"), "line 2 is not UTF-8", "UTF-8"),
        (b"text\n" + "more".encode("utf-16-le"), "zero bytes", "UTF-8"),
        ("ab".encode("utf-16") + b"c", "not UTF-16", "UTF-8"),
    ],
)
def test_what_is_no_text_is_refused_with_file_cause_and_cure(saved, cause, cure):
    for read in (lambda: user_files.as_text(saved, "keys.jsonl"), lambda: lines_of(saved)):
        with pytest.raises(SpecError) as caught:
            read()
        assert "keys.jsonl" in caught.value.what
        assert cause in caught.value.why
        assert cure in caught.value.remedy


def test_lines_keep_their_numbers_in_a_file_of_many_pieces():
    lines = [f"Müller {number}\n" for number in range(1, 60_001)]
    saved = "".join(lines).encode()
    assert lines_of(saved) == list(enumerate(lines, 1))
    with pytest.raises(SpecError, match="line 60001 is not UTF-8"):
        lines_of(saved + "Müller\nlast\n".encode("latin-1"))


READ_WHOLE = [kind for kind in INPUT_KINDS if kind is not LOG_FILE]  # see test_log_files.py


@pytest.mark.parametrize("kind", READ_WHOLE, ids=lambda kind: kind.noun)
def test_a_file_without_an_end_is_refused_with_the_limit(kind):
    with pytest.raises(SpecError, match=f"/dev/zero is too large to be .*\n.*{kind.largest_text}"):
        user_files.read_bytes("/dev/zero", replace(kind, trusted_as=""))


def test_a_file_of_exactly_the_limit_is_read(tmp_path):
    (tmp_path / "a").write_bytes(b"a" * CONFD_TOML.largest)
    assert len(user_files.read_bytes(tmp_path / "a", CONFD_TOML)) == CONFD_TOML.largest


def test_lines_are_limited_one_by_one():
    line = b"a" * (CONFD_TOML.largest - 1) + b"\r\n"
    assert [len(text) for _, text in lines_of(line * 3, CONFD_TOML)] == [CONFD_TOML.largest] * 3
    with pytest.raises(SpecError, match=r"Line 2 of keys\.jsonl is too large"):
        lines_of(b"a\n" + b"a" * 4 * CONFD_TOML.largest, CONFD_TOML)


def test_joined_files_may_have_a_mark_each():
    assert lines_of("a\n".encode("utf-8-sig") * 2 + b"b") == [(1, "a\n"), (2, "a\n"), (3, "b\n")]


@pytest.mark.parametrize("levels", [101, 10_000])
def test_json_and_toml_have_a_limit_of_nesting(levels):
    assert user_files.parse_json("[" * 100 + "]" * 100, CFSSL_JSON)
    with pytest.raises(ValueError, match="more than 100 levels"):
        user_files.parse_json("[" * levels + "]" * levels, CFSSL_JSON)
    for text in ("a = " + "[" * levels + "]" * levels, "a." * levels + "a = 1"):
        with pytest.raises(SpecError, match="more than 100 levels"):
            user_files.parse_toml(text, "a.toml", CONFD_TOML)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("", "the file is empty"),
        ('{"a": 1,\n}', "remove the comma"),
        ('{\n// the name\n"a": 1}', "Line 2, column 1: JSON has no comments"),
        ("{'a': 1}", "double quotes"),
        ("{\u201ca\u201d: 1}", "typographic quote"),
        ('{"a":\u00a01}', "no-break space"),
    ],
)
def test_usual_mistakes_in_json_are_named(text, cause):
    with pytest.raises(ValueError, match=cause):
        user_files.parse_json(text, CFSSL_JSON)


LINES = st.lists(st.sampled_from("abcd"), max_size=30)


@given(LINES, LINES)
def test_the_changed_lines_turn_the_old_text_into_the_new_one(old, new):
    result = list(old)
    for gone, come in reversed(list(changed_lines(old, new))):
        result[gone] = new[come]
    assert result == new


def test_lines_that_stay_keep_their_own_end():
    saved = b"a\r\nb\nc\r\nd\r\n"
    assert saved_like(saved, text_of(saved).replace("c", "x\ny")) == b"a\r\nb\nx\r\ny\r\nd\r\n"
