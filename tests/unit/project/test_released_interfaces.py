"""What programs use of a released commit is still there. See tests/released/record.py."""

from __future__ import annotations

import json
import re
import shutil
from copy import replace
from pathlib import Path

import pytest

from etcdpilot.clusterfile import checked_file_cache
from etcdpilot.clusterfile.load import load
from etcdpilot.model.json_values import from_json
from etcdpilot.model.spec.host_files import FileObservation, FileSpec, LeafCertificate, Text
from etcdpilot.observing.starts.logged_causes import cause_in
from etcdpilot.platforms.systemd_platform import needs_restart
from etcdpilot.releases import archives
from etcdpilot.rendering import first_release
from etcdpilot.rendering.guard import is_guard
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import GENERATION, MACHINES
from etcdpilot.workflows.context.cluster_file import interpret
from etcdpilot.workflows.context.machines import document_of, with_kept_timers
from tests.released import inspection
from tests.released.facts import breaks, fields_of, read_facts
from tests.released.program import FIRST, HERE, LATEST, RELEASES, releases_with
from tests.support.states import writing
from tests.unit.planning.sample_hosts import GOOD, host


def test_all_released_commits_are_recorded():
    assert {path.parent.name for path in HERE.glob("*/built")} == set(RELEASES)


# Each has an upgrade step in the changelog.
REMOVED = {
    "command etcdpilot backup schedule has lost --cron",
    "command etcdpilot health is missing",
    "python Means has lost ADOPTION",
    "python Status has lost .inquiry",
    "python Status has lost .observed",
    "steps has lost ChangeVolumes",
}

# The manual has never shown these types. Only the two fields of `Status` led to them.
BEHIND_REMOVED_FIELDS = """
    Addresses EtcdObservation GatewayAnswer GatewayState Handshake HandshakeOutcome
    HashOfPresentKeys Histogram Inquiry Known LastRevision LoginRefused MemberEvidence
    MemberMetrics NoAnswer Obstacle OpenConnections PeerListener PeerPorts Port SigningCa Signs
    Standing Unknown V2Store
"""


def broken_names():
    # The manual shows `client.cluster`, but not the name of its class.
    released = read_facts(HERE / LATEST / "names.txt")
    released = {
        re.sub(r"^python Cluster\b", "python ClusterService", x): released[x] for x in released
    }
    found = breaks(released, inspection.names())
    assert set(found) >= REMOVED
    behind = BEHIND_REMOVED_FIELDS.split()
    return [x for x in found if x not in REMOVED and x.split()[1].partition(".")[0] not in behind]


def test_commands_flags_keys_and_python_names_of_the_last_release_still_exist():
    assert broken_names() == []


def test_a_removed_flag_is_a_break(monkeypatch):
    from etcdpilot.cli.plan import plan

    monkeypatch.setattr(plan, "params", [each for each in plan.params if each.name != "out"])
    found = broken_names()
    assert found == ["command etcdpilot plan has lost --out="]


def test_a_renamed_parameter_a_new_required_one_and_a_removed_method_are_breaks(monkeypatch):
    from etcdpilot.testing import LocalCluster

    monkeypatch.setattr(LocalCluster, "kill", lambda self, member, *, how: None)
    monkeypatch.delattr(LocalCluster, "stop")
    assert broken_names() == [
        "python LocalCluster.kill has lost name=",
        "python LocalCluster.kill requires:#1",
        "python LocalCluster.kill requires:how",
        "python LocalCluster.stop is missing",
    ]


def test_a_json_field_that_is_missing_or_has_another_type_is_a_break():
    def facts(document):
        return {"json": list(fields_of(document))}

    before = facts({"a": [{"b": 1}], "c": None, "d": None})
    assert breaks(before, facts({"a": [{"b": 1.5}], "c": "text", "d": None, "new": 1})) == []
    assert breaks(before, facts({"a": [{"b": "1"}], "c": None})) == [
        "json has lost .a[].b=number",
        "json has lost .d",
    ]


# Stored data


@pytest.mark.parametrize("release", releases_with("dashboard"))
def test_the_dashboard_reads_the_whole_history_of_a_release(tmp_path, release):
    folder = shutil.copytree(HERE / release / "dashboard", tmp_path / "history")
    before = json.loads((folder / "read.json").read_text())
    today = inspection.history(folder)
    assert today["events"] == before["events"] != []
    for old, new in zip(before["readings"], today["readings"], strict=True):
        assert old.items() <= new.items()


@pytest.mark.parametrize("release", releases_with("built/state/generation.json"))
def test_the_generation_of_a_release_is_read_whole(tmp_path, release):
    state = shutil.copytree(HERE / release / "built" / "state", tmp_path / "state")
    state.chmod(0o700)
    before = json.loads((state / GENERATION.name).read_text())
    generation = StateFolder(state).read(GENERATION)
    (state / GENERATION.name).unlink()
    writing(StateFolder(state)).write(GENERATION, generation)
    assert is_part_of(before, json.loads((state / GENERATION.name).read_text()))


def is_part_of(old, new):
    """Tell whether a document has only gained fields."""
    if not isinstance(old, dict):
        return old == new
    return all(key in new and is_part_of(value, new[key]) for key, value in old.items())


@pytest.mark.parametrize("release", releases_with("kubernetes"))
def test_a_resource_of_a_release_gives_the_same_objects(release):
    folder = HERE / release / "kubernetes"
    today = json.loads(json.dumps(inspection.resource(folder / "cluster.yaml")))
    assert today == json.loads((folder / "objects.json").read_text())


# What is written on members


def recorded_files(release: str, example: str) -> tuple[FileSpec, ...]:
    found = json.loads((HERE / release / "examples" / "members.json").read_text())
    return from_json(tuple[FileSpec, ...], found[example], has_durations=True)


def files_today(release: str, example: str, **more) -> tuple[FileSpec, ...]:
    found = inspection.first_member(HERE / release / "examples" / example, **more)
    return from_json(tuple[FileSpec, ...], found, has_durations=True)


@pytest.mark.parametrize(
    ("release", "example"),
    [(path.parts[-3], path.name) for path in sorted(HERE.glob("*/examples/*.yaml"))],
)
def test_an_example_of_a_release_gives_members_the_same_files(release, example):
    """Only the guard differs, which is written without a restart."""
    before = recorded_files(release, example)
    options = {"adapted": as_in_first_release} if release == FIRST else {}
    for old, new in zip(before, files_today(release, example, **options), strict=True):
        if old.path.endswith("/guard.sh"):
            assert is_guard(old.content.text) and new == replace(old, content=new.content)
        else:
            assert with_yearly_certificate(new) == old


def as_in_first_release(wanted):
    """Its units with `style: flags` read no environment file, and it had other timers."""
    members = tuple(
        replace(each, service=replace(each.service, users_env_file="")) for each in wanted.members
    )
    return first_release.with_its_timers(replace(wanted, members=members), wanted.unset_timers)


def with_yearly_certificate(file):
    """The default lifetime was a year. It counts only when a certificate is issued."""
    if not isinstance(file.content, LeafCertificate):
        return file
    spec = file.content.spec
    return replace(
        file, content=LeafCertificate(replace(spec, lifetime=spec.lifetime_under_other_ca))
    )


def test_the_reason_of_the_first_guard_is_found_in_a_log():
    (guard,) = (each for each in recorded_files(FIRST, "local.yaml") if "guard" in each.path)
    words = guard.content.text.partition("printf '")[2].partition("\\n'")[0]
    assert cause_in([words % ("etcd-0", "its data is gone", "")]) == "its data is gone"


def observed(path: str, text: str) -> FileObservation:
    return FileObservation(path, 0o644, "root", len(text), Text(text).sha256, text)


@pytest.mark.parametrize(
    ("theirs", "restarts"), [(None, False), ("# nothing\n\n", False), ("GOGC=50\n", True)]
)
def test_a_unit_that_gains_an_environment_file_restarts_only_for_its_settings(theirs, restarts):
    example = "certificates-per-host.yaml"
    old, new = (
        next(each for each in files if each.path.endswith(".service"))
        for files in (recorded_files(FIRST, example), files_today(FIRST, example))
    )
    member = load((HERE / FIRST / "examples" / example).read_text()).spec.members[0]
    files = [observed(old.path, old.content.text)]
    files += [] if theirs is None else [observed(member.service.users_env_file, theirs)]
    assert old != new and needs_restart(new, member, host(GOOD, *files)) is restarts
    other = replace(new, content=Text(new.content.text.replace("RestartSec=5", "RestartSec=6")))
    assert needs_restart(other, member, host(GOOD, *files))


# Timers


def timers(tmp_path: Path, machines: list, options: str) -> tuple[str, str]:
    """Of a cluster with these records, which then records its own machines."""
    text = f"name: dev\netcd: {{options: {{{options}}}}}\nhosts: {{kind: local}}\nmembers: [{{name: new}}]\n"
    state = StateFolder(tmp_path)
    writing(state).write(MACHINES, machines)
    (member,) = with_kept_timers(load(text).spec, state).members
    machines[:] = [document_of(member)]
    return dict(member.options)["heartbeat-interval"], dict(member.options)["election-timeout"]


def machines_of(release: str) -> list:
    return json.loads((HERE / release / "built" / "state" / "machines.json").read_text())


@pytest.mark.parametrize(
    ("release", "options", "expected"),
    [
        (FIRST, "", ("20", "200")),
        (FIRST, "election-timeout: 1000", ("20", "1000")),
        (FIRST, "election-timeout: 150", ("20", "150")),
        (FIRST, "heartbeat-interval: 30", ("30", "200")),
        (FIRST, "heartbeat-interval: 50", ("50", "300")),
        ("e9ccf877", "", ("50", "300")),
    ],
)
def test_a_cluster_keeps_the_timers_that_its_file_does_not_set(
    tmp_path, release, options, expected
):
    machines = machines_of(release)
    assert timers(tmp_path, machines, options) == expected
    assert timers(tmp_path, machines, options) == expected


@pytest.mark.parametrize(("release", "heartbeat"), [(FIRST, "20"), ("e9ccf877", "50")])
def test_a_local_cluster_keeps_its_timers_without_recorded_machines(tmp_path, release, heartbeat):
    built = HERE / release / "built"
    wanted = load((built / "cluster.yaml").read_text(), folder=str(built)).spec
    for member in with_kept_timers(wanted, StateFolder(tmp_path)).members:
        assert dict(member.options)["heartbeat-interval"] == heartbeat


def test_short_timers_that_were_options_end_with_these_options(tmp_path):
    machines = machines_of("e9ccf877")
    timers(tmp_path, machines, "heartbeat-interval: 20, election-timeout: 200")
    assert timers(tmp_path, machines, "") == ("50", "300")


# Caches

TEXT = (HERE / FIRST / "examples" / "three-hosts.yaml").read_text()


@pytest.fixture
def entry(tmp_path, monkeypatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    interpret(TEXT, tmp_path / "cluster.yaml")
    (path,) = (tmp_path / "etcdpilot" / "loaded").iterdir()
    return path


@pytest.mark.parametrize(
    "content",
    [b"", b"\xff", b"[]", b"{}", b'{"kind": 1}', b"[" * 100_000]
    + [path.read_bytes() for path in HERE.glob(f"{FIRST}/built/cache/etcdpilot/loaded/*")],
    ids=lambda content: repr(content[:12]),
)
def test_an_entry_of_the_cache_that_cannot_be_used_is_replaced(tmp_path, entry, content):
    good = entry.read_bytes()
    entry.write_bytes(content)
    assert interpret(TEXT, tmp_path / "cluster.yaml")[0] == load(TEXT, folder=str(tmp_path)).spec
    assert entry.read_bytes() == good


def test_an_entry_of_other_code_with_the_same_version_is_not_used(tmp_path, entry, monkeypatch):
    code = tmp_path / "package" / "defaults.py"
    code.parent.mkdir()
    code.write_text("PORT = 1\n")
    monkeypatch.setattr(checked_file_cache, "PACKAGE", code.parent)
    monkeypatch.setattr(checked_file_cache, "this_code", checked_file_cache.this_code.__wrapped__)
    checked_file_cache.keep(TEXT, tmp_path, load(TEXT))
    assert checked_file_cache.recall(TEXT, tmp_path) == load(TEXT)
    code.write_text("PORT = 12\n")
    assert checked_file_cache.recall(TEXT, tmp_path) is None


@pytest.mark.parametrize("content", [b"\xff", b"ab" * 5, b"\0" * 64])
def test_a_damaged_record_of_a_published_digest_is_ignored(entry, content):
    address = "https://example.test/etcd.tar.gz"
    archives.remember_published(address, "ab" * 32)
    assert archives.remembered_digest(address) == "ab" * 32
    archives.record_path(address).write_bytes(content)
    assert archives.remembered_digest(address) == ""
