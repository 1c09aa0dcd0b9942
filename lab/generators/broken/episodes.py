"""Causes faults that pass in a working installation, and compares `doctor` with `explain`."""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Iterator
from random import Random

from lab.generators.broken.client import Client
from lab.generators.broken.installation import NOBODY, Member
from lab.generators.broken.judge import is_error
from lab.generators.broken.program import Program
from lab.generators.broken.stage import wait_for
from lab.hosts import Lab

STEPS = {"campaigning", "stops"}  # these may end between two looks
NO_FAULTS = ("unknown", "harmless")  # `explain` shows frequent elections as harmless lines
BETWEEN = 62  # seconds, after which a fault counts as another episode


def stall_disk(lab: Lab, member: Member, client: Client) -> str:
    host = lab.host(member.host)
    host.slow_disk("etcd", 1200)
    client.write(member, 1)
    time.sleep(2)
    host.stop_injecting()
    return "disk stalled"


def kill(lab: Lab, member: Member, client: Client) -> str:
    host = lab.host(member.host)
    host.kill("etcd")
    host.run(f"sleep 1; {member.design.form.manager.start}")
    return "crashed"


def call_without_tls(lab: Lab, member: Member, client: Client) -> str:
    for _ in range(30):
        with socket.create_connection((member.address, 2379), 5) as connection:
            connection.sendall(b"GET /health HTTP/1.0\r\n\r\n")
            time.sleep(0.02)
    return "refuses a client"


def oversights_of_episode(program: Program, client: Client) -> Iterator[str]:
    """Cause a fault once, or in every fourth case three times. Yield what `doctor` gets wrong."""
    case, random = program.case, Random(f"episode {program.case.seed}")
    kills = [] if case.design.form.manager is NOBODY else [kill]  # nobody would record its end
    fault = random.choice([stall_disk, *kills, *[call_without_tls] * case.design.tls])
    member, times = random.choice(case.sound), random.choice((1, 1, 1, 3))
    for number in range(times):
        time.sleep(BETWEEN if number else 0)
        words = fault(program.lab, member, client)
        wait_for(lambda: not client.health(case.sound).problem)
    findings = [each for each in program.findings() if member.name in each["where"]]
    named = [each for each in findings if words in each["what"]]
    if times == 1 and (not named or any(map(is_error, named))):
        yield f"{fault.__name__}, once, is no warning"
    if times > 1 and not any(is_error(x) or "keeps returning" in x["why"] for x in findings):
        yield f"{fault.__name__} is not seen to return"


def causes_in_logs(program: Program) -> set[str]:
    """Return the faults that `explain` finds in the journals, without probes and unknown lines."""
    lab, read = program.lab, program.case.design.form.manager.log
    logs = (lab.host(x.host).run(read, check=False).stdout for x in program.case.sound)
    file = lab.home / "journals.log"
    file.write_text("".join(logs) or "none")
    done = lab.run_etcdpilot(
        [program.path, "explain", str(file), "-o", "json"], cwd=lab.home, timeout=120
    )
    messages = json.loads(done.stdout).get("messages", ())
    return {x["id"] for x in messages if x["kind"] not in NO_FAULTS and not x["probe"]} - STEPS


def oversights(program: Program, causes: set[str]) -> list[str]:
    """Name those causes that the last run of `doctor` lacks."""
    return sorted(causes - {each["entry"] for each in program.last.get("last_hour", ())})
