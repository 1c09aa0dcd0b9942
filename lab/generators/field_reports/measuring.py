"""Recreates a situation, asks `doctor`, and follows the advice of its first finding."""

from __future__ import annotations

import json
import shlex
import sys
import tempfile
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from lab.generators.field_reports import clients, failed_starts, membership, security, sick_clusters
from lab.generators.field_reports.cluster import PROOF, Cluster, Ended, run
from lab.generators.field_reports.machine import Machine
from lab.generators.field_reports.situation import Asking, Situation
from lab.support.local.raw_etcd import Binaries

SITUATIONS = {
    each.name: each
    for module in (sick_clusters, failed_starts, membership, security, clients)
    for each in vars(module).values()
    if isinstance(each, Situation)
}


class DoctorFailed(Exception):
    """It ended with an error instead of a diagnosis."""


@dataclass(frozen=True)
class User:
    """Somebody with a broken cluster, who types commands of etcdpilot."""

    cluster: Cluster
    asking: Asking

    async def types(self, *words: str) -> Ended:
        enter = self.asking.enter if isinstance(self.asking, Machine) else ()
        password = self.cluster.login[1].partition(":")[2] if self.cluster.login else ""
        login = ("env", f"ETCDPILOT_PASSWORD={password}") if password else ()
        program = (sys.executable, "-m", "etcdpilot")
        return await run([*enter, *login, *program, *words], self.cluster.folder)

    async def asks_doctor(self) -> list[dict[str, Any]]:
        options = () if isinstance(self.asking, Machine) else self.asking
        ended = await self.types("doctor", *options, "-o", "json")
        if '"findings"' not in ended.out:
            raise DoctorFailed((ended.out + ended.err).strip())
        return json.loads(ended.out)["findings"]

    async def agrees_to(self, words: Sequence[str]) -> Ended:
        asks = "--yes" in (await self.types(*words, "--help")).out
        return await self.types(*words, *(["--yes"] if asks else []))


@dataclass(frozen=True)
class Outcome:
    findings: list[dict[str, Any]]
    is_right: bool
    followed: list[tuple[str, Ended]] = field(default_factory=list)
    lost: set[str] = field(default_factory=set)  # of the `abilities`, by following the advice


@asynccontextmanager
async def recreated(situation: Situation, binaries: Binaries) -> AsyncIterator[User]:
    async with AsyncExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="field-")))
        cluster = Cluster(binaries, folder, cleanup)
        asking = await situation.recreate(cluster)
        if isinstance(asking, Machine):
            asking.write_unit()
        yield User(cluster, asking)


async def measure(situation: Situation, binaries: Binaries) -> Outcome:
    async with recreated(situation, binaries) as user:
        findings = await user.asks_doctor()
        is_right = bool(findings) and situation.cause.is_named_by(findings[0])
        commands = runnable(findings[0]) if findings else []
        if not commands:
            return Outcome(findings, is_right)
        before = await abilities(user.cluster)
        followed = [(shlex.join(argv), await user.agrees_to(argv[1:])) for argv in commands]
        return Outcome(findings, is_right, followed, before - await abilities(user.cluster))


def runnable(finding: dict[str, Any]) -> list[list[str]]:
    """The commands of etcdpilot that need at most a file name, whatever condition the text puts
    before them. Other programs, such as systemctl, would act on the real machine."""
    return [
        ["saved.db" if word == "FILE" else word for word in each["argv"]]
        for each in finding["commands"]
        if (each["argv"] or [""])[0] == "etcdpilot" and set(each["placeholders"]) <= {"FILE"}
    ]


async def abilities(cluster: Cluster) -> set[str]:
    """Found out with etcdctl, from each member that runs."""
    able = set()
    for member in cluster.members:
        if member.has_ended:
            continue
        able.add(f"the running member {member.name}")
        if PROOF in (await cluster.etcdctl("get", PROOF, "--consistency=s", at=member)).out:
            able.add(f"the data of {member.name}")
        if (await cluster.etcdctl("put", "/written/later", "yes", at=member)).code == 0:
            able.add(f"writes at {member.name}")
    return able
