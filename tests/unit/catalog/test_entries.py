"""The catalogue is consistent, and has the messages of etcd's sources."""

from __future__ import annotations

import re
from graphlib import TopologicalSorter

import pytest

from etcdpilot.catalog.fitted_advice import programs
from etcdpilot.catalog.lookup import (
    FILES,
    NEIGHBOURS,
    MessageKind,
    all_entries,
    entries,
    read_entries,
    recognise,
)
from etcdpilot.libs.log_formats import Envelope, parse_record
from etcdpilot.model.advice import Remedy
from etcdpilot.model.etcd.etcd_options import option
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.selection import Selection
from etcdpilot.observing.starts.logged_causes import explained
from lab.generators.messages.command import RELEASES, Kind, messages_of
from lab.support.extent import only_long
from lab.support.paths import ROOT

ENTRIES = list(all_entries().values())


def test_every_file_is_read_and_no_id_is_used_twice():
    files = [path.stem for path in (ROOT / "src/etcdpilot/catalog/entries").iterdir()]
    assert sorted(files) == sorted(FILES.split())
    others = [path.stem for path in (ROOT / "src/etcdpilot/catalog/neighbours").iterdir()]
    assert sorted(others) == sorted([*NEIGHBOURS.split(), "wordings"])
    paths = [f"entries/{x}" for x in files] + [f"neighbours/{x}" for x in NEIGHBOURS.split()]
    assert sum(len(read_entries(name)) for name in paths) == len(ENTRIES)


def test_entries_name_only_what_exists():
    names = {name for x in ENTRIES for name in (x.id, x.cure, x.kind.name.lower())}
    assert {name for x in programs().values() for key in x.todo for name in key.split()} <= names
    for entry in ENTRIES:
        assert set(entry.follows) <= names, entry.id
        assert all(map(option, entry.options)), entry.id
        assert entry.fault in StartFault.__members__, entry.id
        assert not entry.until or all_entries()[entry.until].at_info, entry.id


def test_nothing_is_a_consequence_of_itself():
    causes = {x.id: [cause.id for cause in ENTRIES if x.can_follow(cause)] for x in ENTRIES}
    assert len(list(TopologicalSorter(causes).static_order())) == len(ENTRIES)


@pytest.mark.parametrize("neighbours", [False, True])
def test_every_phrase_leads_to_its_own_entry(neighbours):
    astray = {}
    for entry in ENTRIES if neighbours else entries().values():
        for _, phrase in entry.ranked_phrases:
            message = re.sub(r"\{…?\}", "7", phrase).replace("…", " 7 ").removesuffix("$")
            match = recognise(message, neighbours=neighbours)
            if match is None or match.entry is not entry or not match.sentence:
                astray[phrase] = match and match.entry.id
    assert astray == {}


def test_the_general_advice_needs_no_cluster_file():
    by_endpoints = Selection(endpoints="http://a:2379")
    for entry in ENTRIES:
        assert "cluster file" not in str(entry.todo)
        assert not any("-f" in x.selected(by_endpoints) for x in Remedy(entry.todo).commands)


def test_every_message_that_lint_predicts_is_in_the_catalogue():
    code = "".join(path.read_text() for path in (ROOT / "src/etcdpilot/lint").glob("*.py"))
    quoted = re.findall(r"etcd(?:ctl)? stops with: (.*)", code)
    named = re.findall(r'stops_with\("(.*?)"', code)
    assert named and set(named) <= entries().keys()
    assert [each for each in quoted if not recognise(each)] == []


def test_a_cause_names_the_option_of_its_line():
    line = (
        '{"level":"fatal","msg":"conflicting environment variable is shadowed by corresponding '
        'command-line flag","environment-variable":"ETCD_DATA_DIR"}'
    )
    assert recognise(parse_record(Envelope(line)).words).options == ("data-dir",)


@pytest.mark.parametrize(
    "line",
    [
        '{"level":"info","msg":"failed to detect default host","error":"operation not permitted"}',
        '{"level":"info","msg":"some step","error":"address family not supported by protocol"}',
        "[WARNING] Deprecated '--logger=capnslog' flag is set; use '--logger=zap' flag instead",
        '{"level":"warn","msg":"failed to apply request","error":"auth: permission denied"}',
        '{"level":"warn","msg":"failed to lock file","error":"fileutil: file already locked"}',
        'read-only range request "key:invalid database" with result "" took too long (1s) to execute',
    ],
)
def test_a_line_of_a_sound_member_is_no_cause(line):
    assert explained([line]).sentence == ""


@only_long
@pytest.mark.parametrize("release", RELEASES)
def test_every_message_in_the_sources_has_an_entry(release):
    messages = messages_of(release)
    assert {each.kind for each in messages} == set(Kind)
    assert [each.template for each in messages if not recognise(each.sample)] == []
    for_clients = [recognise(x.sample) for x in messages if x.file.parent.name == "rpctypes"]
    assert MessageKind.GENERIC not in {each.entry.kind for each in for_clients}


def test_every_harmless_entry_says_when_it_is_harmless():
    for entry in ENTRIES:
        assert bool(entry.harmless_if) == (entry.kind is MessageKind.HARMLESS), entry.id
        assert entry.harmless_if in str(entry.todo)
        assert not entry.becomes or (entry.becomes in entries() and entry.after_minutes)
