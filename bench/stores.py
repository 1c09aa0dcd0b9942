"""Measures how reading a store grows with the number of its backups.

    python -m bench.stores [--rounds 5]

Two stores get 100 and 1,000 signed copies of one real backup, an hour apart. `restore latest` is
not confirmed, so it chooses and plans, and changes nothing.
"""

from __future__ import annotations

import os
import sys
from copy import replace
from datetime import timedelta
from functools import partial
from pathlib import Path

from bench.budgets import LINEAR
from bench.harness import ETCDPILOT, Report, command_line, in_turns, run, scratch, seconds
from bench.local_cluster import etcdpilot_command
from etcdpilot.backups.catalogue import manifest_bytes
from etcdpilot.backups.keyring import Sealing, signed
from etcdpilot.backups.verification import manifest_beside
from etcdpilot.libs.envelope.signatures import new_signing_key
from etcdpilot.state.records import SigningKey
from etcdpilot.testing.local_cluster import LocalCluster

FEW, MANY = "100", "1000"
BUDGET = LINEAR.for_all(f"reading {MANY} backups")


def fill(store: Path, snapshot: Path, count: int) -> None:
    newest = manifest_beside(snapshot)
    assert newest is not None
    sealing = Sealing((), SigningKey(*new_signing_key(), newest.taken_at))
    (store / newest.cluster).mkdir(parents=True)
    for age in range(count):
        manifest = signed(replace(newest, taken_at=newest.taken_at - timedelta(hours=age)), sealing)
        os.link(snapshot, store / manifest.snapshot_name)
        (store / manifest.manifest_name).write_bytes(manifest_bytes(manifest))


def main() -> int:
    options, report = command_line(__doc__, rounds=5).parse_args(), Report()
    with scratch() as folder, LocalCluster(members=1) as cluster:
        with_state = partial(etcdpilot_command, cluster)
        run(with_state("backup", "save", "--store", str(folder / "first")))
        (snapshot,) = folder.glob("first/*/*.db")
        for count in (FEW, MANY):
            fill(folder / count, snapshot, int(count))
        for work, words, code in (
            ("backup list", with_state("backup", "list"), 0),
            ("backup list without the state", [ETCDPILOT, "backup", "list"], 0),
            ("backup show latest", with_state("backup", "show", "latest"), 0),
            ("the plan of restore latest", with_state("restore", "latest"), 3),
        ):
            ways = {
                count: partial(seconds, [*words, "--store", folder / count], code=code, cwd=folder)
                for count in (FEW, MANY)
            }
            took = in_turns(options.rounds, ways, warm_up=True)
            report.ratio(f"{work}, {MANY} backups", took[MANY], took[FEW], f"{FEW} backups", BUDGET)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
