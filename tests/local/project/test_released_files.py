"""Today's code opens what each released commit has written, and prints all that the last one has.
See tests/released/record.py."""

from __future__ import annotations

import hashlib
import json
import shutil
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509

from etcdpilot.model.reports.unused_data import short_name
from etcdpilot.state.sealed_copy import open_copy
from etcdpilot.workflows.backup.prune import HAS_DELETED_KEYS
from lab.support.local.commands import Folder
from tests.released.copies import PORTS, copy_record, moved
from tests.released.facts import breaks, read_facts
from tests.released.program import (
    ETCD,
    FIRST,
    HERE,
    LATEST,
    NO_ETCD,
    PROJECT,
    RELEASES,
    Program,
    oldest_and_newest,
    releases_with,
)
from tests.released.regret import LATE_KEY, LATE_VALUE, unpack_regret
from tests.released.session import KEYS, Session, free_ports
from tests.released.team_session import RECORDED_KEY, RECORDED_VALUE, TeamSession

pytestmark = [pytest.mark.local, pytest.mark.skipif(ETCD is None, reason=NO_ETCD)]
each_release = pytest.mark.parametrize("release", oldest_and_newest(RELEASES))


def session_in(folder: Folder, ports=PORTS) -> Session:
    return Session(Program(PROJECT, folder), ETCD.directory, ports)


def team_in(folder: Folder) -> TeamSession:
    (folder.path / "team").mkdir(mode=0o700, exist_ok=True)
    program = Program(PROJECT, Folder.at(folder.path / "team"))
    return TeamSession(program, ETCD.directory, free_ports())


def sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def keys_of(session: Session) -> dict[str, str]:
    return {key: session.run(f"kv get {key} --raw").strip() for key in KEYS}


@pytest.mark.timeout(900)  # about 90 commands
def test_all_json_fields_and_routes_of_the_last_release_still_exist(folder):
    session = session_in(folder, free_ports())
    for part in (session.plan, session.build, session.look, session.end):
        part()
    team = team_in(folder)
    team.build()
    team.look()
    today = session.facts | team.facts
    # The changelog has the upgrade step for that command.
    assert breaks(read_facts(HERE / LATEST / "output.txt"), today) == ["json health is missing"]


@each_release
def test_the_state_and_the_backups_of_a_release_are_read(folder, release):
    session = session_in(folder, free_ports())
    copy_record(HERE / release / "built", folder.path, session.ports)
    assert "etcd-2" in session.run("status", code=1)
    assert "etcd-2" in session.run("journal")
    session.run("backup verify")
    session.run("backup verify backups/first.db")
    (listed,) = json.loads(session.run("-o json backup list"))["backups"]
    manifest = json.loads((folder.path / "backups" / f"{listed['name']}.json").read_text())
    assert manifest.items() <= listed.items()


@pytest.mark.parametrize("release", oldest_and_newest(releases_with("regret")))
def test_the_way_back_that_a_release_has_printed_leads_to_its_kept_copy(folder, release):
    session = session_in(folder, free_ports())
    unpack_regret(HERE / release / "regret", session)
    way_back = json.loads((folder.path / "way-back.json").read_text())
    (kept,) = json.loads(session.run("-o json backup list"))["kept_copies"]
    assert {kept["name"], short_name(kept["name"])} & set(way_back["restore"])
    folder.run(*way_back["restore"], "--yes", "--yes-i-mean", "dev")
    assert session.run(f"kv get {LATE_KEY} --raw").strip() == LATE_VALUE
    assert keys_of(session) == KEYS


@pytest.mark.parametrize("release", releases_with("regret"))
@pytest.mark.parametrize("lost", ["*.spared", "fuller-backups.json"])
def test_the_note_and_the_mark_of_a_release_each_spare_its_backup(folder, release, lost):
    copy_record(HERE / release / "regret", folder.path)
    session = session_in(folder)
    (mark,) = folder.path.rglob("*.spared")
    next(folder.path.rglob(lost)).unlink()
    pruned = json.loads(session.run("-o json backup prune --yes"))
    reasons = {each["name"]: each["reasons"] for each in pruned["kept"]}
    assert reasons[f"dev/{mark.stem}"] == [HAS_DELETED_KEYS]


@pytest.mark.parametrize("release", oldest_and_newest(RELEASES))
def test_a_cluster_is_restored_from_the_state_and_the_backup_of_a_release(folder, release):
    session = session_in(folder, free_ports())
    copy_record(HERE / release / "built", folder.path, session.ports)
    authority = (folder.path / "state" / "ca.crt").read_text()
    session.run("restore latest --yes --yes-i-mean dev")
    assert keys_of(session) == KEYS
    assert (folder.path / "state" / "ca.crt").read_text() == authority
    session.run("kv del /app --prefix --yes")
    session.run("kv import keys.jsonl")
    assert keys_of(session) == KEYS


@each_release
def test_a_state_export_of_a_release_is_imported_whole(folder, release):
    session = session_in(folder)
    built = HERE / release / "built"
    copy_record(built, folder.path, session.ports)
    session.program.run("--state", "imported", "state", "import", "state.export")
    wanted = [built / "state" / name for name in ("identity.json", "issued.json", "client.key")]
    for path in (*wanted, *(built / "state" / "authorities").iterdir()):
        copy = folder.path / "imported" / path.relative_to(built / "state")
        assert copy.read_bytes() == path.read_bytes()


@pytest.mark.parametrize("release", releases_with("built/recovery.key"))
def test_a_sealed_copy_of_a_release_is_opened(release):
    built = HERE / release / "built"
    (copy,) = built.glob("backups/dev/*.state")
    files = open_copy(copy.read_bytes(), (built / "recovery.key").read_text().strip(), copy.name)
    assert {"identity.json", "authorities/peer-ca.key"} <= set(files)
    for name in (each for each in files if each.endswith((".key", ".crt", "identity.json"))):
        assert files[name] == (built / "state" / name).read_bytes()


@each_release
def test_a_first_plan_of_a_release_is_accepted_until_the_cluster_file_changes(folder, release):
    """Its ports cannot be moved, because the IDs of members are computed from them. So it is only
    accepted here; test_released_clusters.py carries out such plans."""
    session = session_in(folder)
    copy_record(HERE / release / "planned", folder.path, session.ports)
    plan = (folder.path / "plan.json").read_text()
    texts = [(HERE / release / "planned" / "cluster.yaml").read_text()]
    for script in (HERE / release / "built").glob("members/*/run"):
        texts += [script.read_text(), script.read_text().replace("=existing", "=new")]
    for text in texts:
        plan = plan.replace(sha256(text), sha256(moved(text, folder.path)))
    document = json.loads(plan)
    for title in (each for each in document.get("files", ()) if each.startswith("the program ")):
        program = ETCD.directory / title.rpartition(" ")[2]
        document["files"][title] = hashlib.sha256(program.read_bytes()).hexdigest()
    (folder.path / "plan.json").write_text(json.dumps(document))

    words = ("--state", "state", "apply", "plan.json")
    if release == FIRST:  # its members had other timers
        assert "out of date" in folder.run(*words, code=4).err
        return
    assert "--yes" in folder.run(*words, code=3).err  # only the confirmation is missing
    file = folder.path / "cluster.yaml"
    file.write_text(file.read_text().replace("etcd:\n", "etcd:\n  options: {log-level: warn}\n"))
    assert "out of date" in folder.run(*words, code=4).err


@pytest.mark.parametrize("release", oldest_and_newest(releases_with("team")))
def test_a_new_clone_reads_the_shared_state_and_the_segments_of_a_release(folder, release):
    record = HERE / release / "team"
    shutil.copytree(record, folder.path / "team")
    for path in folder.path.rglob("*"):
        path.chmod(0o700 if path.is_dir() else 0o600)
    team = team_in(folder)
    file = team.folder / "cluster.yaml"
    file.write_text(moved(file.read_text(), folder.path))

    assert "rotate-ca" in team.run("state history")
    assert "etcd-0" in team.run("journal")
    verified = json.loads(team.run("-o json backup verify --all-copies"))
    assert [each["kind"] for each in verified] == ["snapshot", "chain"]
    listed = json.loads(team.run("-o json backup list"))
    assert len(listed["periods"]) == 1 and not listed["stream_problems"]
    assert json.loads(team.run("-o json backup drill --at latest"))["keys"] == len(KEYS) + 1
    wanted = KEYS | {RECORDED_KEY: RECORDED_VALUE}
    assert {key: team.recorded(key) for key in wanted} == wanted
    assert (team.folder / "state" / "ca.crt").read_text() == (record / "ca.crt").read_text()
    assert json.loads(team.run("-o json pki status", code=None))["rotation"]["phase"] == "trusting"


def test_no_recorded_certificate_expires_within_decades():
    found = [x509.load_pem_x509_certificate(path.read_bytes()) for path in HERE.rglob("*.crt")]
    soonest = min(each.not_valid_after_utc for each in found)
    assert soonest > datetime.now(UTC) + timedelta(days=20 * 365)
