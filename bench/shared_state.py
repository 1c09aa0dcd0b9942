"""Measures `plan` for three members with TLS, with the state in a real S3 server on loopback and
in a directory store, and compares it with the same cluster and its own state directory.

    python -m bench.shared_state [--rounds 21] [--etcd DIRECTORY]
"""

from __future__ import annotations

import shutil
import sys
from collections.abc import Callable
from functools import partial

from bench.budgets import Budget
from bench.harness import ETCDPILOT, Report, command_line, in_turns, run, scratch, seconds
from bench.local_cluster import add_etcd_option, running_cluster
from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from lab.support.local.commands import Folder
from lab.support.local.s3_server import KEY, SECRET, s3_server

BUDGET = Budget(1.5, "half more for fetching and decrypting", "plan with a shared state")


def sharing(folder: Folder, name: str, store: str) -> Callable[..., float]:
    """A second cluster file beside the first, whose state is a copy that was shared."""
    home, key = folder.path / ".etcdpilot/dev", folder.path / "team.key"
    file, state = home / f"{name}.yaml", folder.path / name
    shutil.copytree(home, state, ignore=shutil.ignore_patterns("members", "*.yaml"))
    section = f"state: {{{store}, encrypt-to: [{public_key_of(key.read_text())}]}}\n"
    file.write_text((home / "cluster.yaml").read_text() + section)
    login = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
    how = {
        "cwd": folder.path,
        "env": folder.environment | login | {"ETCDPILOT_DECRYPT_WITH": str(key)},
    }
    selected = [ETCDPILOT, "-f", file, "--state", state]
    run([*selected, "state", "share", "--yes"], **how)

    def plan(*, is_fresh: bool = False) -> float:
        if is_fresh:
            shutil.rmtree(state)
        return seconds([*selected, "plan", "--exit-code"], **how)

    return plan


def main() -> int:
    options = add_etcd_option(command_line(__doc__, rounds=21)).parse_args()
    with running_cluster(options.etcd) as folder, scratch() as data, s3_server(data) as server:
        server.make_bucket("team")
        (folder.path / "team.key").write_text(new_identity())
        in_s3 = sharing(folder, "s3", f"store: s3://team/state, endpoint: '{server.endpoint}'")
        own = [ETCDPILOT, "plan", "--exit-code"]
        ways = {
            "own": partial(seconds, own, cwd=folder.path, env=folder.environment),
            "plan, state in S3": in_s3,
            "plan, state in S3, no last copy": partial(in_s3, is_fresh=True),
            "plan, state in a directory": sharing(folder, "dir", f"store: {folder.path}/store"),
        }
        times = in_turns(options.rounds, ways, warm_up=True)
    report, theirs = Report(), times.pop("own")
    for work, ours in times.items():
        report.ratio(work, ours, theirs, "plan without a store", BUDGET, paired=True)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
