"""Measures how long the pages of the dashboard take to load, and how soon they show a change.
Both are compared with `etcdctl endpoint status`. The cluster has five members, and the dashboard
30 days of history with as many events as it keeps.

    python -m bench.dashboard [--rounds 15] [--keys 1000000] [--etcd DIRECTORY]

A page is complete when Chromium has loaded it. Without a browser, it is complete when its HTML has
arrived.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from statistics import median
from typing import Any

from bench.budgets import Budget
from bench.harness import Report, command_line, in_turns, scratch, timed, wait_for
from bench.local_cluster import Etcdctl, add_etcd_option, etcd_words
from etcdpilot import Client, Put
from etcdpilot.etcd.transport.channels import Tls
from lab.support.browser import browser
from lab.support.local.changing import Cluster
from lab.support.local.dashboard_server import ONLY_LOOPBACK, Server
from lab.support.samples.dashboard_history import fill_history

PAGE = Budget(6.5, "a page replaces about six commands", "pages")
CHANGE = Budget(20, "about one refresh of `watch etcdctl`")
LONGEST_PAGE = Budget(300, "a click feels immediate")  # milliseconds
PAGES = {
    "overview": "",
    "overview, 30 days": "?hours=720",
    "members": "members",
    "member, 30 days": "member?name=etcd-1&hours=720",
    "timeline": "timeline",
    "timeline, 30 days": "timeline?hours=720",
    "keys": "keys",
    "space": "space",
}
IN_ONE = 100  # keys that are written in one transaction


def main() -> int:
    parser = add_etcd_option(command_line(__doc__, rounds=15))
    parser.add_argument("--keys", type=int, default=1_000_000)
    options = parser.parse_args()
    report = Report()
    with scratch() as root:
        cluster = Cluster.at(root).begin_with(5, *etcd_words(options.etcd))
        server = Server(cluster)
        try:
            asyncio.run(fill(cluster, options.keys))
            server.start()
            server.log_in()
            add_history(server)
            measure(report, server, options.rounds)
        finally:
            if server.process is not None:
                server.kill()
            cluster.destroy()
    return report.exit_code


def add_history(server: Server) -> None:
    def files() -> list[Path]:
        return list(server.cluster.path.glob("state-home/etcdpilot/dashboard/history/*.sqlite"))

    wait_for(lambda: bool(files()) and len(server.states()) == 5, "the first look")
    fill_history(files()[0], list(server.states()), time.time())


def client(cluster: Cluster) -> Client:
    settings = Etcdctl.of(cluster).environment
    tls = Tls.from_files(*(settings[f"ETCDCTL_{name}"] for name in ("CACERT", "CERT", "KEY")))
    return Client(settings["ETCDCTL_ENDPOINTS"].split(","), tls)


async def fill(cluster: Cluster, keys: int) -> None:
    """Write the keys, with a thousand different prefixes."""
    async with client(cluster) as etcd:

        async def write(first: int) -> None:
            for start in range(first, keys, 16 * IN_ONE):
                numbers = range(start, min(start + IN_ONE, keys))
                puts = [Put(f"/load/{each % 1000}/{each}", "value") for each in numbers]
                await etcd.txn(then=puts)

        await asyncio.gather(*(write(place * IN_ONE) for place in range(16)))


@contextmanager
def opened(server: Server) -> Iterator[Callable[[str], Any]]:
    """A function that opens a page of the dashboard."""
    program = browser()
    if program is None:
        yield lambda path: server.ask("GET", path)
        return
    playwright = import_module("playwright.sync_api")  # `make lab` installs it
    with playwright.sync_playwright() as driver:
        started = driver.chromium.launch(executable_path=program, args=[ONLY_LOOPBACK])
        page = started.new_page()
        page.goto(server.new_link())
        page.wait_for_url("**/")
        yield lambda path: page.goto(f"http://127.0.0.1:{server.port}{path}", wait_until="load")
        started.close()


def measure(report: Report, server: Server, rounds: int) -> None:
    status = partial(Etcdctl.of(server.cluster).seconds, "endpoint", "status", "--cluster")
    alternative = "etcdctl endpoint status"
    with opened(server) as show:
        ways = {
            name: partial(timed, partial(show, f"/c/dev/{path}")) for name, path in PAGES.items()
        }
        times = in_turns(rounds, ways | {alternative: status}, warm_up=True)
    for name in PAGES:
        report.ratio(f"page {name}", times[name], times[alternative], alternative, PAGE)
    slowest = max(PAGES, key=lambda name: median(times[name]))
    report.limit(f"the slowest page, {slowest}", 1000 * median(times[slowest]), LONGEST_PAGE, "ms")
    times = in_turns(rounds, {"ours": lambda: seconds_to_show_a_leader(server), "theirs": status})
    report.ratio("show a new leader", times["ours"], times["theirs"], alternative, CHANGE)


def seconds_to_show_a_leader(server: Server) -> float:
    """Seconds until the dashboard shows a new leader."""
    rows = server.document("/c/dev/members.json")
    other = next(row["name"] for row in rows if not row["is_leader"])
    asyncio.run(move(server.cluster, other))

    def is_shown() -> bool:
        rows = server.document("/c/dev/members.json")
        return any(row["is_leader"] and row["name"] == other for row in rows)

    return timed(lambda: wait_for(is_shown, "the new leader", 0.01))


async def move(cluster: Cluster, name: str) -> None:
    async with client(cluster) as etcd:
        members = {each.name: each for each in (await etcd.cluster.list()).members}
        for each in members.values():
            one = etcd.at(each.client_urls[0])
            if (await one.maintenance.status()).is_leader:
                await one.maintenance.move_leader(members[name].id)


if __name__ == "__main__":
    sys.exit(main())
