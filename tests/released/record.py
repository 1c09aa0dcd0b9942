"""Records a release: `.venv/bin/python -m tests.released.record COMMIT`.

It runs the code of that commit, and writes the folder tests/released/COMMIT. Commit the folder,
and append it to `RELEASES` in program.py. Its keys belong to a cluster that existed for a minute.

    names.txt       commands and flags, keys of the cluster file, Python names
    output.txt      JSON fields, and the routes of the dashboard and the discovery service
    examples/       its example cluster files, and in members.json what it writes on members
    planned/        a directory after `plan --out`
    built/          the same after `apply`, with backups, exports and the cache

If the release can share a state:

    team/           a shared state with an open CA rotation, an encrypted backup, and segments
    dashboard/      the dashboard's history, and in read.json what the release reads from it
    kubernetes/     an EtcdCluster with its objects, and the state of built/ as a Secret

If it has `repair` (recording then needs the test hosts of `make lab`):

    adoption/       the controller and the hosts after a `repair --host` that was killed
    rehearsal/      the state of a cluster that `restore --rehearse` has built from built/
    timers/         the units of `upkeep install` and `backup schedule --on-members`

If it can prune kept copies, its `repair` adopts nothing. In place of adoption/, it has:

    rebuild/        the controller and the hosts after a rebuild in place that was killed
    regret/         a kept copy with its printed way back, a spared backup, and runs of the timer
    kubernetes/proposal.json    a proposal of the operator that waits, in the simulated Kubernetes
"""

from __future__ import annotations

import json
import shutil
import socket
import sys
import tempfile
from pathlib import Path

from lab.hosts import Lab
from lab.support.commits import unpack
from lab.support.local.commands import Folder
from tests.released.copies import PLACE, PORTS
from tests.released.facts import write_facts
from tests.released.killed_repair import MOMENTS, kill_repair, pack_hosts
from tests.released.program import ANONYMOUS, ETCD, HERE, NO_ETCD, PROJECT, Program
from tests.released.regret import record_regret
from tests.released.session import Session
from tests.released.team_session import TeamSession

LEFT_OUT = shutil.ignore_patterns("etcd", "data", "*.log", "*.pid", "lock", ".*", "state-home")


def record(tree: Path, target: Path) -> None:
    assert ETCD is not None, NO_ETCD
    shutil.copytree(ETCD.directory, PLACE / "etcd")
    program = Program(tree, Folder.at(PLACE, ETCDPILOT_ETCD=str(PLACE / "etcd")))
    session = Session(program, PLACE / "etcd", PORTS)
    keeps_copies = program.offers("--kept-copies", "backup", "prune")
    session.plan()
    shutil.copytree(PLACE, target / "planned", ignore=LEFT_OUT)
    session.build()
    shutil.copytree(PLACE, target / "built", ignore=LEFT_OUT)
    (target / "built" / "plan.json").unlink()
    if program.offers("repair"):
        record_rehearsal(program, target / "rehearsal")
        record_timers(program, target / "timers")
        record_killed_repair(tree, target / ("rebuild" if keeps_copies else "adoption"))
    session.look()
    session.end()
    (PLACE / "team").mkdir(mode=0o700)
    folder = Folder.at(PLACE / "team", ETCDPILOT_ETCD=str(PLACE / "etcd"))
    team = TeamSession(Program(tree, folder), PLACE / "etcd", PORTS)
    if team.is_possible():
        record_team(team, target)
        record_kubernetes(program, target)
    write_facts(target / "output.txt", session.facts | team.facts)
    write_facts(target / "names.txt", program.inspect("names"))
    record_examples(program, target / "examples")
    if keeps_copies:
        record_proposal(program, target / "kubernetes" / "proposal.json")
        program.folder.destroy()
        PLACE.mkdir(mode=0o700)
        shutil.copytree(ETCD.directory, PLACE / "etcd")
        record_regret(session, target / "regret")


def record_proposal(program: Program, target: Path) -> None:
    own_lab = f"import sys; sys.path.insert(0, {str(program.tree)!r})"
    script = f"runpy.run_path({str(HERE / 'proposal.py')!r}, run_name='__main__')"
    target.write_text(program.python("-c", f"{ANONYMOUS}; {own_lab}; {script}"))


def record_rehearsal(program: Program, target: Path) -> None:
    folder = PLACE / "rehearsal"
    folder.mkdir(mode=0o700)
    settings = (PLACE / "cluster.yaml").read_text().partition("members:")[0]
    member = f"{{name: spare, client-port: {PORTS[6]}, peer-port: {PORTS[7]}}}"
    (folder / "cluster.yaml").write_text(f"{settings}members: [{member}]\n")
    rehearsal = Session(Program(program.tree, Folder.at(folder)), PLACE / "etcd", PORTS)
    rehearsal.run(
        "restore latest --rehearse --decrypt-with ../recovery.key --trust-state-copy --yes-i-mean dev"
    )
    shutil.copytree(folder / "state", target / "state", ignore=LEFT_OUT)
    shutil.copy(folder / "cluster.yaml", target)
    rehearsal.program.folder.destroy()


def record_timers(program: Program, target: Path) -> None:
    target.mkdir()
    for name, text in program.inspect("timers", str(PLACE)).items():
        (target / name).write_text(text)


def record_killed_repair(tree: Path, target: Path) -> None:
    with Lab.up(3) as lab:
        kill_repair(lab, tree, PLACE, MOMENTS[target.name])
        left_out = shutil.ignore_patterns("lock", ".gitignore")
        shutil.copytree(PLACE / "etcdpilot", target / "controller" / "etcdpilot", ignore=left_out)
        pack_hosts(lab, target)


def record_team(team: TeamSession, target: Path) -> None:
    team.build()
    team.look()
    team.begin_a_rotation()
    for name in ("shared", "backups"):
        shutil.copytree(team.folder / name, target / "team" / name, ignore=LEFT_OUT)
    for name in ("cluster.yaml", "team.key"):
        shutil.copy(team.folder / name, target / "team")
    shutil.copy(team.folder / "state" / "ca.crt", target / "team")
    (history,) = team.folder.rglob("*.sqlite")
    write_json(target / "dashboard" / "read.json", team.history())
    shutil.copy(history, target / "dashboard")


def record_kubernetes(program: Program, target: Path) -> None:
    folder = target / "kubernetes"
    resource = program.tree / "examples" / "kubernetes" / "cluster.yaml"
    write_json(folder / "objects.json", program.inspect("resource", str(resource)))
    write_json(folder / "secret.json", program.inspect("secret", str(target / "built" / "state")))
    shutil.copy(resource, folder)


def write_json(path: Path, document: object) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(json.dumps(document) + "\n")


def record_examples(program: Program, target: Path) -> None:
    target.mkdir()
    for path in (program.tree / "examples").glob("*.yaml"):
        if "\nmembers:" in path.read_text():
            shutil.copy(path, target)
    found = program.inspect("members", *map(str, sorted(target.iterdir())))
    lines = (f"{json.dumps(name)}: {json.dumps(files)}" for name, files in found.items())
    (target / "members.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


def require_nothing_of_this_machine(folder: Path) -> None:
    own = (f"{Path.home()}/", str(PROJECT), sys.prefix, f'"{socket.gethostname()}"')
    for path in (each for each in folder.rglob("*") if each.is_file()):
        if found := [text for text in own if text.encode() in path.read_bytes()]:
            sys.exit(f"{path.relative_to(folder)} would contain {found[0]}. Nothing was recorded.")


def main(commit: str) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        tree, target = unpack(commit, Path(scratch) / "tree", "lab"), Path(scratch) / "record"
        if tree is None:
            sys.exit(f"git does not know the commit {commit}.")
        PLACE.mkdir(mode=0o700)
        try:
            record(tree, target)
        finally:
            Folder.at(PLACE).destroy()
        require_nothing_of_this_machine(target)
        shutil.rmtree(HERE / commit, ignore_errors=True)
        shutil.copytree(target, HERE / commit)


if __name__ == "__main__":
    if len(sys.argv) != 2 or not sys.argv[1].replace(".", "").isalnum():
        sys.exit(__doc__)
    main(sys.argv[1])
