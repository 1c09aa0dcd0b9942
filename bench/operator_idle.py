"""Measures the operator with many clusters: when idle, and while one cluster hangs.

    python -m bench.operator_idle [--clusters 100] [--seconds 900] [--rounds 5]

The operator runs in its pod on the test Kubernetes, and builds each cluster itself. Their members
are simulated (`simulated_members.py`). Memory is the proportional set size of all its processes.
Needs root.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import mean

import yaml

from bench.budgets import MEMORY, Budget
from bench.harness import Report, command_line, in_turns, positive, scratch, timed
from bench.simulated_members import MEMBERS, address_of
from etcdpilot.model.spec.pod_spec import PodsSpec
from lab.hosts.etcd_binaries import etcd_folder
from lab.hosts.installations.operated import OPERATOR, Operated
from lab.hosts.kubernetes.namespaces import Namespace
from lab.hosts.kubernetes.playground import Playground
from lab.support.paths import ROOT

PERCENT = Budget(10, "a thousandth of a core per cluster")
DELAY = Budget(1.5, "shares the processor, but never waits")
QUIET_SECONDS = 10
AT_ONCE = 5  # one process stands in for all members, and cannot start more in time


def main() -> int:
    parser = command_line(__doc__, rounds=5)
    parser.add_argument("--clusters", type=positive, default=100, help="at least 2; default: 100")
    parser.add_argument("--seconds", type=positive, default=900, help="of idling; default: 900")
    options, report = parser.parse_args(), Report()
    with (
        scratch() as folder,
        Playground.up(nodes=1) as playground,
        playground.namespace(folder / "laptop") as namespace,
    ):
        clusters = [Operated(namespace, f"c{number:03}") for number in range(options.clusters)]
        supervisor = start_operator(clusters)
        with simulated_members(namespace, supervisor, folder):
            report.figure(
                f"building {len(clusters)} clusters", f"{timed(lambda: build(clusters)):.0f} s"
            )
            percent, megabytes = idle(supervisor, options.seconds)
            times = in_turns(
                options.rounds,
                {
                    "usual": lambda: answer_seconds(clusters[1]),
                    "hanging": lambda: beside_hanging(clusters[0], clusters[1], folder),
                },
            )
    report.limit("idle operator, processor", percent, PERCENT, "% of a core")
    report.limit("idle operator, highest memory", max(megabytes), MEMORY, "MB")
    report.detail("idle operator, mean memory", f"{mean(megabytes):.0f} MB")
    work = "a changed spec while another cluster hangs"
    report.ratio(work, times["hanging"], times["usual"], "while none hangs", DELAY)
    return report.exit_code


def start_operator(clusters: list[Operated]) -> int:
    """Returns the ID of its first process on this machine."""
    first, namespace = clusters[0], clusters[0].namespace
    first.define()
    *others, deployment = yaml.safe_load_all(first.manifests())
    pods = PodsSpec(namespace.name)
    deployment["spec"]["template"]["spec"]["hostAliases"] = [
        {"ip": address_of(each.name, member), "hostnames": [pods.member_host(each.name, member)]}
        for each in clusters
        for member in MEMBERS
    ]
    namespace.apply(*others, deployment)
    namespace.wait_until_ready(1, OPERATOR)
    for words in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            if f"--watch-namespace={namespace.name}".encode() in words.read_bytes().split(b"\0"):
                return int(words.parent.name)
    raise ProcessLookupError("the operator does not run")


@contextmanager
def simulated_members(namespace: Namespace, supervisor: int, folder: Path) -> Iterator[None]:
    playground = namespace.playground
    etcd = etcd_folder() / playground.release("3.6") / "etcd"
    inside = ["nsenter", f"--target={supervisor}", "--net", sys.executable]
    process = subprocess.Popen(
        [*inside, "-m", "bench.simulated_members", namespace.name, etcd, folder],
        cwd=ROOT,
        env=os.environ | {"KUBECONFIG": str(playground.kubeconfig)},
        start_new_session=True,
    )
    try:
        yield
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def build(clusters: list[Operated]) -> None:
    """No node takes the pods, so the simulation alone sets their status."""
    namespace = clusters[0].namespace
    nowhere = {"kubernetes": {"node-selector": {"simulated": "true"}}}
    for first in range(0, len(clusters), AT_ONCE):
        some = clusters[first : first + AT_ONCE]
        namespace.apply(*(each.example(token=each.name, hosts=nowhere) for each in some))
        for each in some:
            each.wait_until_healthy()


def family(process: int) -> list[Path]:
    """With all its descendants."""
    own, found = Path(f"/proc/{process}"), []
    with suppress(OSError):
        children = " ".join(each.read_text() for each in own.glob("task/*/children")).split()
        found = [below for child in children for below in family(int(child))]
    return [own, *found]


def processor_seconds(supervisor: int) -> float:
    """Also of the children that have ended."""
    ticks = 0
    for process in family(supervisor):
        with suppress(OSError):
            ticks += sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def memory(supervisor: int) -> float:
    kibibytes = 0
    for process in family(supervisor):
        with suppress(OSError, IndexError):
            kibibytes += int((process / "smaps_rollup").read_text().split("\nPss:")[1].split()[0])
    return kibibytes * 1024 / 1e6


def wait_until_quiet(supervisor: int) -> None:
    """Until the first maintenance of all clusters is done, but at most ten minutes."""
    for _ in range(60):
        before = processor_seconds(supervisor)
        time.sleep(QUIET_SECONDS)
        if processor_seconds(supervisor) - before < 0.1 * QUIET_SECONDS:
            return


def idle(supervisor: int, seconds: int) -> tuple[float, list[float]]:
    """Percent of a core, and the memory in each second."""
    wait_until_quiet(supervisor)
    began, before, samples = time.monotonic(), processor_seconds(supervisor), []
    while time.monotonic() - began < seconds:
        samples.append(memory(supervisor))
        time.sleep(1)
    return 100 * (processor_seconds(supervisor) - before) / (time.monotonic() - began), samples


def answer_seconds(cluster: Operated) -> float:
    """From a change of the spec until the status is about it."""
    generation = cluster.resource["metadata"]["generation"] + 1
    change = json.dumps({"spec": {"upkeep": {"changes-per-day": generation + 10}}})

    def change_and_wait() -> None:
        cluster.kubectl("patch", "--type=merge", "-p", change)
        seen = f"--for=jsonpath={{.status.observedGeneration}}={generation}"
        cluster.kubectl("wait", seen, "--timeout=200s")

    seconds = timed(change_and_wait)
    time.sleep(2)  # for the end of its round
    return seconds


def beside_hanging(hanging: Operated, other: Operated, folder: Path) -> float:
    """Its members take connections, and never answer."""
    (folder / hanging.name).touch()
    hanging.change(upkeep={"changes-per-day": hanging.resource["metadata"]["generation"] + 10})
    time.sleep(1)
    seconds = answer_seconds(other)
    hanging.wait("the verdict", lambda: hanging.status.get("phase", "Healthy") != "Healthy")
    (folder / hanging.name).unlink()
    hanging.wait_until_healthy()
    return seconds


if __name__ == "__main__":
    sys.exit(main())
