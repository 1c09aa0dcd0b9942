"""What `make bench` measures, and which of its results docs/reference/speeds.md shows."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from bench.harness import Row


@dataclass(frozen=True)
class Headline:
    title: str
    work: str  # as the benchmark reports it
    alternative: str = ""  # if the work is compared with several; by default the first one
    readme_title: str = ""  # if the README shows it, where it must be clear without its neighbours

    def find(self, rows: Sequence[Row]) -> Row | None:
        for row in rows:
            if row.work == self.work and row.unit.endswith(self.alternative):
                return row
        return None


@dataclass(frozen=True)
class Job:
    """One process of a benchmark, whose result is kept by itself. Without headlines, it is the
    whole benchmark with its own defaults."""

    name: str  # BENCHMARK, or BENCHMARK.PART
    options: str = ""
    seconds: int = 0  # expected on two idle cores
    headlines: tuple[Headline, ...] = ()
    rounds: int = 3

    @property
    def benchmark(self) -> str:
        return self.name.partition(".")[0]

    @property
    def arguments(self) -> str:
        return f"--rounds {self.rounds} {self.options}".strip() if self.headlines else ""


def job(name: str, options: str, seconds: int, *headlines: Headline, rounds: int = 3) -> Job:
    return Job(name, options, seconds, headlines, rounds)


def emergency(platform: str, fault: str, seconds: int, headline: Headline) -> Job:
    options = f"--only {platform} --faults {fault} --timelines"
    return job(f"emergencies.{platform}-{fault}", options, seconds, headline)


SECTIONS = {
    "Build and change": (
        job("up.first", "", 15, Headline("`up`, three local members", "up"), rounds=5),
        job(
            "apply.first",
            "--round-trip 0 --peers pyinfra",
            75,
            Headline("first `apply` on three hosts", "first apply", "script"),
            Headline(
                "the same, beside pyinfra",
                "first apply",
                "pyinfra",
                "build a cluster on three hosts",
            ),
        ),
        job(
            "operator_start.new",
            "--nodes 1",
            150,
            Headline("a new cluster by the operator", "a new cluster"),
        ),
        job(
            "rolling_hosts.restart",
            "--only restart",
            110,
            Headline("rolling restart on hosts", "restart"),
            Headline(
                "pause of writes in a rolling restart",
                "restart, longest pause",
                readme_title="longest pause of writes in a rolling restart",
            ),
        ),
        job("replace.500", "", 85, Headline("`member replace`, 500 MB", "member replace, 500 MB")),
    ),
    "Back up and restore": (
        job("snapshots.save", "", 45, Headline("`backup save`, 500 MB", "backup save")),
        job(
            "restore.local",
            "--timelines",
            60,
            Headline("`restore`, 150 MB", "restore"),
            Headline("`recover quorum`, 150 MB", "recover quorum"),
        ),
    ),
    "Repair": (
        emergency(
            "hosts",
            "hung",
            65,
            Headline("healthy after a hung member", "hosts, a hung member, healthy"),
        ),
        emergency(
            "hosts",
            "lost-member",
            70,
            Headline("healthy after a lost member", "hosts, lost data, healthy"),
        ),
        emergency(
            "hosts",
            "stopped",
            70,
            Headline(
                "first write after a stopped majority", "hosts, a stopped majority, first write"
            ),
        ),
        emergency(
            "hosts",
            "nospace",
            85,
            Headline("first write after NOSPACE", "hosts, NOSPACE, first write"),
        ),
        emergency(
            "hosts",
            "lost-majority",
            85,
            Headline(
                "first write after a lost majority",
                "hosts, a lost majority, first write",
                readme_title="accept writes again after two of three members lost their data",
            ),
        ),
        emergency(
            "hosts",
            "unplugged",
            130,
            Headline(
                "the same, with two unplugged hosts", "hosts, two unplugged hosts, first write"
            ),
        ),
        emergency(
            "containers",
            "lost-majority",
            110,
            Headline("the same, in containers", "containers, a lost majority, first write"),
        ),
        emergency(
            "chart",
            "lost-majority",
            400,
            Headline("the same, in a Helm chart", "chart, a lost majority, first write"),
        ),
    ),
    "Client and start-up": (
        job(
            "clients.put",
            "--only put",
            35,
            Headline("`put` in Python", "etcdpilot, put"),
            rounds=50,
        ),
        job(
            "start.client",
            "--only client",
            60,
            Headline("the same, beside the last release", "etcdpilot, put"),
            rounds=11,
        ),
        job(
            "start.local",
            "--only local",
            45,
            Headline("`kv get`", "kv get /bench/key"),
            Headline("`status`", "status"),
            Headline("`doctor`", "doctor"),
            rounds=11,
        ),
        job(
            "reading.local",
            "",
            35,
            Headline("`kv get`, beside etcdctl", "kv get /bench/key"),
            Headline("`status`, beside etcdctl", "status"),
            rounds=11,
        ),
        job(
            "doctor.local",
            "--only local",
            25,
            Headline("`doctor`, beside etcdctl", "doctor"),
            rounds=11,
        ),
    ),
}
JOBS = [each for jobs in SECTIONS.values() for each in jobs]


def other_budgets(benchmark: str, rows: Sequence[Row]) -> list[Row]:
    """Return the results that have a budget, but no headline."""
    jobs = [each for each in JOBS if each.benchmark == benchmark]
    shown = [headline.find(rows) for each in jobs for headline in each.headlines]
    return [row for row in rows if row.budget and row not in shown]
