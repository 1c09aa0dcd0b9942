"""Records a cluster of one member after two mistakes that can still be undone.

A restore has given up a key, which a kept copy still has. Then all keys were deleted, so the timer
spares the backup before that.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

from tests.released.copies import copy_record
from tests.released.program import ETCD
from tests.released.session import CLUSTER, KEYS, Session
from tests.support.way_back import printed_way_back

LATE_KEY, LATE_VALUE = "/app/late", "only-in-the-kept-copy"
TIMER = "upkeep run --scheduled --only backup"


def record_regret(session: Session, target: Path) -> None:
    folder, (client, peer, *_) = session.folder, session.ports
    more = ", keep: {last: 1}"
    text = CLUSTER.format(version=ETCD.version, etcd=session.etcd, folder=folder, more=more)
    member = f"  - {{name: etcd-0, client-port: {client}, peer-port: {peer}}}\n"
    (folder / "cluster.yaml").write_text(text + member)
    session.run("apply --yes")
    for key, value in KEYS.items():
        session.run(f"kv put {key} {value}")
    session.run("backup save")
    session.run(f"kv put {LATE_KEY} {LATE_VALUE}")
    way_back = printed_way_back(session.run("restore latest --yes --yes-i-mean dev"))
    session.run(TIMER)
    session.run("kv del /app --prefix --yes")
    session.run(TIMER)
    session.run("down --yes --yes-i-mean dev")

    left_out = shutil.ignore_patterns(
        "etcd", "data*", "*.log", "*.pid", "*lock", ".*", "state-home", "cache"
    )
    shutil.copytree(folder, target, ignore=left_out)
    (target / "way-back.json").write_text(json.dumps(way_back._asdict()) + "\n")
    pack_data(folder, target / "data.tar")


def pack_data(folder: Path, archive: Path) -> None:
    """Leave out the preallocated parts of the WALs."""
    for wal in list(folder.rglob("*.wal")):
        subprocess.run(["cp", "--sparse=always", wal, folder / "sparse"], check=True)
        (folder / "sparse").replace(wal)
    data = sorted(each.relative_to(folder) for each in folder.glob("members/*/data*"))
    options = ("--sparse", "--hole-detection=raw", "--exclude=*.tmp", "--owner=0", "--group=0")
    subprocess.run(["tar", *options, "-cf", archive, *data], cwd=folder, check=True)


def unpack_regret(record: Path, session: Session) -> None:
    copy_record(record, session.folder, session.ports)
    subprocess.run(["tar", "-xf", "data.tar"], cwd=session.folder, check=True)
    for script in session.folder.glob("members/*/run"):
        script.chmod(0o700)
