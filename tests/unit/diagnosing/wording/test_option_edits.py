"""Options are changed where they take effect. The reader of `adopt` judges the result."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from etcdpilot.diagnosing.wording.option_edits import change_options, with_places
from tests.unit.diagnosing.installed_files import (
    CONFIG,
    UNIT,
    VARIABLES,
    after_edits,
    install,
    layouts,
)

OPTIONS = {"name": "a", "listen-client-urls": "http://10.0.0.1:2379", "pre-vote": "false"}
LAYOUTS = layouts(OPTIONS)


@pytest.mark.parametrize("layout", LAYOUTS)
def test_options_are_set_added_and_removed(tmp_path: Path, layout: str) -> None:
    member = install(tmp_path, LAYOUTS[layout])
    for changes in (
        {"name": "b", "pre-vote": None, "peer-cert-file": "/p.crt"},
        {"name": "c", "peer-key-file": "/p.key", "initial-cluster": "c=http://[::1]:2380"},
    ):
        wanted = {name: value for name, value in {**member.options, **changes}.items() if value}
        member = after_edits(tmp_path, change_options(member, changes).facts.edits)
        assert member.options == wanted


def test_a_configuration_file_gets_sections_and_types(tmp_path: Path) -> None:
    files = LAYOUTS["config"] | {CONFIG: "peer-transport-security:\n  # a\n    auto-tls: true\n"}
    changes = {
        "peer-client-cert-auth": "true",
        "auto-compaction-retention": "1",
        "grpc-keepalive-timeout": "2s",
        "log-outputs": "stderr",
    }
    member = after_edits(tmp_path, change_options(install(tmp_path, files), changes).facts.edits)
    assert yaml.safe_load(member.files[-1].text) == {
        "peer-transport-security": {"auto-tls": True, "client-cert-auth": True},
        "auto-compaction-retention": "1",
        "grpc-keepalive-timeout": 2_000_000_000,
        "log-outputs": ["stderr"],
    }


def test_the_advice_shows_the_changed_line_and_no_other(tmp_path: Path) -> None:
    member = install(tmp_path, LAYOUTS["variables"] | {VARIABLES: "TOKEN=sesame\nETCD_NAME=a\n"})
    advice = str(change_options(member, {"name": "b"}))
    assert VARIABLES in advice and "line 2" in advice and "ETCD_NAME=b" in advice
    assert "sesame" not in advice + repr(member.files)


def test_files_that_are_not_understood_get_a_sentence(tmp_path: Path) -> None:
    member = install(tmp_path, {UNIT: "[Service]\nExecStart=/opt/wrap /usr/bin/etcd --name a\n"})
    remedy = change_options(member, {"name": "b"})
    assert not remedy.facts.edits and "`name=b`" in str(remedy)


@pytest.mark.parametrize(
    ("layout", "line"),
    [
        ("flags", "--election-timeout=MILLISECONDS"),
        ("variables", "ETCD_ELECTION_TIMEOUT=MILLISECONDS"),
        ("config", "election-timeout: MILLISECONDS"),
    ],
)
def test_a_value_that_a_person_must_choose_is_shown_and_never_written(tmp_path, layout, line):
    evidence = SimpleNamespace(installed=[install(tmp_path, LAYOUTS[layout])])
    remedy = with_places("Raise it.", {"election-timeout": "MILLISECONDS"}, evidence)
    assert line in str(remedy).replace('"', "") and not remedy.edits
