"""Measures `restore` and `recover quorum`, and compares them with the steps of etcd's guide.

    python -m bench.restore [--rounds 3] [--megabytes 150] [--only WORK ...] [--timelines] [--hosts]

By hand: kill all members, run `snapshot restore` for all three at the same time, start them, and
wait until they are healthy. After the loss of the quorum, the guide has the same steps, with the
database of the survivor as the snapshot. etcdpilot also checks the snapshot, keeps the old data,
gives the cluster a new identity, raises the revision, and verifies the result. A second script
also raises the revision. During `restore`, each member has a writer; the script takes no write from
its start to its end. The budget of its pause applies from `--megabytes 1700`, which gives 2 GiB.

`--hosts` also measures `recover quorum` over SSH. It needs root on Linux, for the test hosts.
"""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.budgets import GIGABYTES_FROM, MEMORY, OVER_SCRIPT, SAME_WORK, Budget
from bench.harness import (
    Report,
    command_line,
    in_turns,
    plain_environment,
    run,
    scratch,
    timed,
    until_it_succeeds,
    wait_for,
)
from bench.large import writing
from bench.local_cluster import etcdpilot_command
from bench.outage_timeline import Timeline, follow_successful
from etcdpilot.hosts.processes import is_running, processes_of
from etcdpilot.model.state.observation import Process
from etcdpilot.testing.local_cluster import LocalCluster
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import ETCD, Site
from lab.support.local.snapshot_lab import fill_in_bulk

RECOVER_OVER_SSH = Budget(6, "also proves the loss, and compares and keeps all copies")
PAUSE = Budget(0.5, "the old cluster serves while the snapshot is unpacked")
RAISING = ("--bump-revision", "1000000000", "--mark-compacted")
WORK = {"restore": ("restore", OVER_SCRIPT), "recover": ("recover quorum", SAME_WORK)}
OPTIONS = {"quota-backend-bytes": str(8 << 30)}


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--megabytes", type=int, default=150)
    parser.add_argument("--hosts", action="store_true")
    parser.add_argument("--only", nargs="+", choices=WORK, default=list(WORK))
    parser.add_argument("--timelines", action="store_true", help="draw each local run of etcdpilot")
    options = parser.parse_args()
    report = Report()
    locally(report, options.megabytes, options.rounds, options.only, draws=options.timelines)
    if options.hosts:
        over_ssh(report, options.megabytes, options.rounds)
    return report.exit_code


def locally(report: Report, megabytes: int, rounds: int, only: list[str], *, draws: bool) -> None:
    with scratch() as folder, LocalCluster(timers="default", options=OPTIONS) as cluster:
        fill(cluster, megabytes)
        snapshot = folder / "snapshot.db"
        run(etcdpilot_command(cluster, "backup", "save", snapshot))
        report.figure("snapshot", f"{snapshot.stat().st_size / 2**20:.0f} MiB")
        pauses: list[float] = []
        peaks: list[float] = []
        ways = {
            "script": lambda: by_script(cluster, snapshot),
            "raising": lambda: by_script(cluster, snapshot, *RAISING),
            "restore": lambda: restore_beside_writers(
                cluster, snapshot, pauses, peaks, draws=draws
            ),
            "recover": lambda: lose_quorum_and_recover(cluster, draws=draws),
        }
        times = in_turns(rounds, {name: ways[name] for name in ("script", "raising", *only)})
    is_large = megabytes >= GIGABYTES_FROM
    for name in only:
        work, budget = WORK[name]
        report.ratio(work, times[name], times["script"], "a script", budget)
        report.ratio(
            f"{work}, raised", times[name], times["raising"], "a script that raises it too"
        )
    if pauses:
        report.ratio(
            "pause in restore", pauses, times["script"], "a script", PAUSE if is_large else None
        )
        report.limit("restore, memory", max(peaks), MEMORY, "MB")


def restore_beside_writers(
    cluster: LocalCluster, snapshot: Path, pauses: list[float], peaks: list[float], *, draws: bool
) -> float:
    """Return the seconds of `restore`, and add its longest pause and its memory to the lists."""
    of_members: list[float] = []
    with writing(cluster, cluster.endpoints, of_members):
        timeline = with_etcdpilot(cluster, "restore", snapshot, draws=draws)
    pauses.append(max(of_members))
    peaks.append(timeline.megabytes)
    return timeline.ended


def fill(cluster: LocalCluster, megabytes: int) -> None:
    async def put() -> None:
        async with cluster.client() as client:
            await fill_in_bulk(client, megabytes * 200, 5_000)

    cluster._run(put)


def with_etcdpilot(cluster: LocalCluster, *words: str | Path, draws: bool) -> Timeline:
    os.sync()  # or its first fsync would wait for the files of the run before
    timeline = follow_successful(etcdpilot_command(cluster, *words, "--yes"), draws=draws)
    for path in cluster.directory.glob("members/*/data.aside-*"):
        shutil.rmtree(path)
    return timeline


def lose_quorum_and_recover(cluster: LocalCluster, *, draws: bool) -> float:
    for member in cluster.members[1:]:
        cluster.kill(member.name)
        shutil.rmtree(cluster.wanted.member(member.name).paths.data)
    return with_etcdpilot(cluster, "recover", "quorum", draws=draws).ended


def by_script(cluster: LocalCluster, snapshot: Path, *flags: str) -> float:
    """Restores into other data directories, so that those of etcdpilot stay unchanged."""
    hosts = {member.name: cluster._host(member.name) for member in cluster.members}
    running = {name: processes_of(str(host.script), host.data)[0] for name, host in hosts.items()}
    started: list[subprocess.Popen[bytes]] = []

    def restore(folder: Path) -> None:
        for host in hosts.values():
            host.kill(signal.SIGKILL)  # after SIGTERM, a leader may wait 7 s for a successor
        wait_for(lambda: not any(is_running(each.pid) for each in running.values()), "etcd", 0.01)
        with ThreadPoolExecutor(3) as threads:
            list(
                threads.map(
                    lambda name: restore_one(cluster, snapshot, folder / name, flags), running
                )
            )
        started.extend(start(process, folder / name) for name, process in running.items())
        healthy = [cluster.etcdctl, "--command-timeout=300ms", "endpoint", "health"]
        until_it_succeeds(healthy, env=cluster.environment)

    with scratch() as folder:
        try:
            os.sync()
            took = timed(lambda: restore(folder))
        finally:
            for process in started:
                process.kill()
                process.wait()
    cluster.start()
    return took


def restore_one(cluster: LocalCluster, snapshot: Path, data: Path, flags: tuple[str, ...]) -> None:
    """`data` is named after the member."""
    etcdutl = Path(cluster.etcdctl).with_name("etcdutl")
    urls = {member.name: member.peer_url for member in cluster.members}
    words = [etcdutl if etcdutl.exists() else cluster.etcdctl, "snapshot", "restore", snapshot]
    words += ["--name", data.name, "--data-dir", data, "--initial-cluster-token", "by-hand"]
    words += ["--initial-cluster", ",".join(f"{name}={url}" for name, url in urls.items())]
    run([*words, *flags, "--initial-advertise-peer-urls", urls[data.name]])


def start(like: Process, data: Path) -> subprocess.Popen[bytes]:
    words = [word for word in like.arguments if not word.startswith("--data-dir=")]
    command, quiet = [like.executable, *words, f"--data-dir={data}"], subprocess.DEVNULL
    return subprocess.Popen(
        command, stdin=quiet, stdout=quiet, stderr=quiet, env=plain_environment()
    )


def over_ssh(report: Report, megabytes: int, rounds: int) -> None:
    def recover(site: Site) -> None:
        site.run("recover", "quorum", "--yes-i-mean", "prod", timeout=600)

    with Lab.up(3, purpose="bench") as lab:
        ways = {
            "ours": lambda: after_lost_quorum(lab, megabytes, recover),
            "script": lambda: after_lost_quorum(lab, megabytes, recover_by_script),
        }
        times = in_turns(rounds, ways)
    work = "recover quorum over SSH"
    report.ratio(work, times["ours"], times["script"], "a script", RECOVER_OVER_SSH)


def after_lost_quorum(lab: Lab, megabytes: int, recover: Callable[[Site], None]) -> float:
    lab.clean(3)
    with scratch() as folder:
        site = Site(lab, folder).init()
        site.apply()
        put = f"head -c 750000 /dev/urandom | base64 -w 0 | {etcdctl(site)} put bulk/$n"
        lab.controller(["sh", "-ec", f"for n in $(seq {megabytes}); do {put}; done"], timeout=600)
        for host in lab.hosts[1:]:
            host.run("systemctl kill -s KILL etcd; systemctl stop etcd; rm -rf /var/lib/etcd")
        took = timed(lambda: recover(site))
        keys = lab.controller(["sh", "-c", f"{etcdctl(site)} get bulk/ --prefix --keys-only"])
    assert len(keys.stdout.split()) == megabytes, "keys were lost"
    return took


def etcdctl(site: Site) -> str:
    assert ETCD is not None
    endpoints = ",".join(f"https://{host.address}:2379" for host in site.lab.hosts)
    files = {"cacert": "ca.crt", "cert": "client.crt", "key": "client.key"}
    tls = [f"--{name}={site.state / file}" for name, file in files.items()]
    return shlex.join([str(ETCD.directory / "etcdctl"), f"--endpoints={endpoints}", *tls])


# Reads the database from its input. `systemctl start` returns when etcd is ready.
RESTORE_ON_HOST = """
set -e
cat >/var/tmp/db
. /etc/etcd/etcd.env
rm -rf /var/lib/etcd
etcdutl snapshot restore /var/tmp/db --skip-hash-check --data-dir /var/lib/etcd \
    --name "$ETCD_NAME" --initial-advertise-peer-urls "$ETCD_INITIAL_ADVERTISE_PEER_URLS" \
    --initial-cluster "$ETCD_INITIAL_CLUSTER" --initial-cluster-token "$ETCD_INITIAL_CLUSTER_TOKEN"
chown -R etcd: /var/lib/etcd
systemctl start etcd
"""


def recover_by_script(site: Site) -> None:
    lab, database = site.lab, site.folder / "db"
    fetch = lab.ssh_argv(lab.hosts[0], "systemctl stop etcd && cat /var/lib/etcd/member/snap/db")
    run(["sh", "-c", f"{shlex.join(fetch)} >{database}"], env=lab.environment())
    commands = [
        ["sh", "-c", f"{shlex.join(lab.ssh_argv(host, RESTORE_ON_HOST))} <{database}"]
        for host in lab.hosts
    ]
    with ThreadPoolExecutor(3) as threads:
        list(threads.map(lambda command: run(command, env=lab.environment()), commands))


if __name__ == "__main__":
    sys.exit(main())
