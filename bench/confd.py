"""Measures how fast `etcdpilot confd` writes keys to files, and compares it with scripts around
etcdctl.

    python -m bench.confd [--rounds 7]

With `-onetime`, one template renders 10,000 keys. With `-watch` and 200 resources, the time from
sending a write until its file has the value counts; the script is `etcdctl watch` with a command.
After 1,000 changes in a row, the file must have the newest value.
"""

from __future__ import annotations

import asyncio
import itertools
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.budgets import Budget
from bench.harness import (
    ETCDPILOT,
    Report,
    Words,
    command_line,
    in_turns,
    plain_environment,
    scratch,
    seconds,
    timed,
    wait_for,
)
from etcdpilot import Put, SyncClient
from lab.support.local.raw_etcd import RawCluster, found_binaries

RENDERING = Budget(6, "a template interpreter in place of awk")
CHANGE = Budget(10, "also reads, renders, compares and syncs")
RESOURCES, KEYS, BURST = 200, 10_000, 1_000
CHANGES = 15  # in each round
SERVERS = '{{range gets "/*"}}server {{base .Key}} {{.Value}}:80;\n{{end}}'
SERVERS_BY_SCRIPT = """
"$@" get --prefix /p/ | awk -F / '{ getline value; print "server " $NF " " value ":80;" }' >servers
"""
WRITE_BY_SCRIPT = """
key=${ETCD_WATCH_KEY#'"/script/'} value=${ETCD_WATCH_VALUE#'"'}
printf %s "${value%'"'}" >new && mv new "script-${key%%/*}"
"""


def main() -> int:
    options = command_line(__doc__, rounds=7).parse_args()
    report, binaries = Report(), found_binaries()[-1]

    async def measure(folder: Path) -> None:
        async with RawCluster(binaries, folder / "etcd", members=1, tls=False) as cluster:
            await asyncio.to_thread(compare, cluster.endpoints[0], folder)

    def compare(url: str, folder: Path) -> None:
        confd = [ETCDPILOT, "confd", "-confdir", ".", "-node", url]
        etcdctl = [binaries.etcdctl, f"--endpoints={url}"]
        with SyncClient(url) as client:
            compare_rendering(report, client, confd, etcdctl, folder / "once", options.rounds)
            compare_watching(report, client, confd, etcdctl, folder / "watch", options.rounds)

    with scratch() as folder:
        asyncio.run(measure(folder))
    return report.exit_code


def write_resources(folder: Path, template: str, prefixes: list[str]) -> None:
    """The keys of the first prefix go to the file `confd-0`, and so on."""
    for name in ("conf.d", "templates"):
        (folder / name).mkdir(parents=True)
    (folder / "templates" / "t.tmpl").write_text(template)
    for number, prefix in enumerate(prefixes):
        (folder / "conf.d" / f"{number}.toml").write_text(
            f'[template]\nsrc = "t.tmpl"\ndest = "{folder}/confd-{number}"\n'
            f'prefix = "{prefix}"\nkeys = ["/"]\n'
        )


def compare_rendering(
    report: Report, client: SyncClient, confd: Words, etcdctl: Words, folder: Path, rounds: int
) -> None:
    write_resources(folder, SERVERS, ["/p"])
    for first in range(0, KEYS, 100):
        numbers = range(first, first + 100)
        client.txn(then=[Put(f"/p/{each:05d}", f"10.0.{each % 256}.1") for each in numbers])

    def by_confd() -> float:
        (folder / "confd-0").unlink(missing_ok=True)
        return seconds([*confd, "-onetime"], cwd=folder)

    script = ["sh", "-c", SERVERS_BY_SCRIPT, "sh", *etcdctl]
    times = in_turns(rounds, {"ours": by_confd, "script": lambda: seconds(script, cwd=folder)})
    assert (folder / "confd-0").read_text() == (folder / "servers").read_text()
    report.ratio(f"render {KEYS:,} keys", times["ours"], times["script"], "a script", RENDERING)


def compare_watching(
    report: Report, client: SyncClient, confd: Words, etcdctl: Words, folder: Path, rounds: int
) -> None:
    prefixes = [f"/confd/{number}" for number in range(RESOURCES)]
    write_resources(folder, '{{range gets "/*"}}{{.Value}}{{end}}', prefixes)
    changes = itertools.count()

    def has(file: str, value: str) -> bool:
        return (folder / file).exists() and (folder / file).read_text() == value

    def change(who: str, number: int) -> None:
        client.put(f"/{who}/{number % RESOURCES}/k", f"v{number}")
        wait_for(lambda: has(f"{who}-{number % RESOURCES}", f"v{number}"), who, 0.0005)

    script = [*etcdctl, "watch", "--prefix", "--rev=1", "/script/", "--", "sh", "-c"]
    with running([*confd, "-watch"], folder), running([*script, WRITE_BY_SCRIPT], folder):
        wait_for(lambda: all(has(f"confd-{each}", "") for each in range(RESOURCES)), "all files")
        ways = {
            "ours": lambda: timed(lambda: change("confd", next(changes))),
            "script": lambda: timed(lambda: change("script", next(changes))),
        }
        times = in_turns(rounds * CHANGES, ways, warm_up=True)
        report.ratio("changed key to file", times["ours"], times["script"], "a script", CHANGE)
        for number in range(BURST):
            client.put("/confd/0/k", f"b{number}")
        late = timed(lambda: wait_for(lambda: has("confd-0", f"b{BURST - 1}"), "confd", 0.001))
        report.detail(f"newest of {BURST:,} changes in its file", f"after {late * 1000:.0f} ms")


@contextmanager
def running(words: Words, folder: Path) -> Iterator[None]:
    quiet = subprocess.DEVNULL
    with subprocess.Popen(
        words, cwd=folder, env=plain_environment(), stdout=quiet, stderr=quiet
    ) as process:
        try:
            yield
        finally:
            process.kill()


if __name__ == "__main__":
    sys.exit(main())
