"""Runs `repair` on a broken installation, and judges what it leaves behind."""

from __future__ import annotations

import re
import subprocess
import time
from contextlib import suppress
from copy import replace
from random import Random
from typing import Any

from lab.generators.broken import stage
from lab.generators.broken.cases import ROWS, Case, plant, sound_members
from lab.generators.broken.certificates import CA, key_pem
from lab.generators.broken.client import KEYS_MISSING, Client, Health
from lab.generators.broken.installation import NOBODY
from lab.generators.broken.judge import matches
from lab.generators.broken.program import TIME_LIMIT, Program
from lab.generators.broken.table import LATER
from lab.hosts import Lab
from lab.hosts.etcd_binaries import etcd_folder

HEALED, EXPLAINED, UNEXPLAINED = "healed", "explained", "unexplained"
FALSE_SUCCESS, WORSE, LOST = "false success", "worse", "lost writes"
PLANTED_LOSS = "planted loss"  # all serve, but the mistake has left no copy of some keys
OFFER = r"(?m)^ +etcdpilot repair .*$"
# No host is lost, and the client must keep its CA, so the judge says no to --lost and --new-ca.
CONSENTS = ("--accept-guess", "--rebuild", "--accept-data-loss", "--delete-history")
TASK = r"To do:|etcdpilot [a-z ]+ -"  # advice, or a command with its options
# A repair changes one of these paths. etcd itself changes none.
WATCHED = (
    "etc/etcd*/**/*",
    "etc/etcd*",
    "etc/default/etcd*",
    "etc/systemd/system/etcd*",
    "etc/systemd/system/etcd*/*",
    "etc/supervisor/conf.d/*",
    "opt/etcd/*.sh*",
    "usr/bin/etcd*",
    "usr/local/*/etcd*",
    "var/lib/etcd*",
    "var/lib/etcd/**/member*",
    "var/lib/etcd/**/db",
    "var/lib/etcd/**/*.wal",
)


def repair(program: Program, client: Client, before: Health, *, kills: bool) -> dict[str, Any]:
    """Judge a repair. If it has healed the cluster, the seed may break it for a second one."""
    record = judged_repair(program, client, before, kills=kills)
    if record.get("answered", record)["outcome"] != HEALED:
        return record
    if again := second_outage(program.case):
        program = Program(program.path, program.lab, again)
        health = empty_members(program.lab, again, client)
        second = judged_repair(program, client, health, kills=False)
        record["again"] = second | {"emptied": sorted(again.affected)}
    return record


def second_outage(case: Case) -> Case | None:
    """Draw a loss of the data of a member that had a mistake, and perhaps of one more.

    Half of the seeds get none. Nor does a cluster of one, or one that `repair` cannot start.
    """
    random, names = Random(f"again {case.seed}"), [each.name for each in case.sound]
    if random.random() < 0.5 or len(names) < 3 or case.design.form.manager is NOBODY:
        return None
    repaired = names.index(random.choice(sorted(case.affected) or names))
    others = [place for place in range(len(names)) if place != repaired]
    places = [repaired, *random.sample(others, random.randrange(2))]
    again = replace(case, moment=LATER, members=sound_members(case.design), mistakes=[])
    (row,) = (each for each in ROWS if each.name == "data/missing")
    again.mistakes.append(plant(again, row, "all", places))
    return again


def empty_members(lab: Lab, case: Case, client: Client) -> Health:
    """Stop the members of a second outage, delete their data, and start them again."""
    manager = case.design.form.manager
    emptied = [each for each in case.members if each.name in case.affected]
    for member in emptied:
        lab.host(member.host).run("\n".join([manager.stop, *member.scripts]), timeout=120)
    for member in emptied:
        lab.host(member.host).run(manager.start, check=False)
    return stage.settled_health(lab, case, client, stage.PATIENCE)


def judged_repair(
    program: Program, client: Client, before: Health, *, kills: bool
) -> dict[str, Any]:
    """Run `repair`, and again with each true answer to its questions."""
    lab, case = program.lab, program.case
    keepers = [x for x in case.sound if x.name in before.complete and x.name not in case.affected]
    if keepers:
        client.write(keepers[0], 5)
        before = client.health(case.sound)
    had_copy = has_copy(lab, case, client)
    was_killed = kills and kill_in_a_change(program)
    record = judged_run(program, client, before, had_copy) | {"killed": was_killed}
    last, answers = record, []
    while last["outcome"] in (EXPLAINED, UNEXPLAINED):
        new = answer_to(last["output"], case, answers)
        if case.design.tls and not answers:
            (lab.home / "ca.key").write_text(key_pem(CA))
            new += ["--ca-key", str(lab.home / "ca.key")]
        if not new:
            break
        answers += new
        last = judged_run(program, client, before, had_copy, *answers)
        record["answered"] = last | {"answers": answers}
    if last["exit_code"] and last["problem"]:
        options = (*options_of(case), *answers)
        record["circle"] = program.circle_from(last["output"], "repair", *options)
    return record


def answer_to(output: str, case: Case, given: list[str]) -> list[str]:
    """Return the options of the first true answer that `repair` offers, and has not got yet."""
    if "writes are lost. Do you accept that?" in output:  # no: its copy still has the keys
        return []
    offers = [line.split() for line in re.findall(OFFER, output)]
    offers = [words for words in offers if not {"--lost", "--new-ca"}.intersection(words)]
    names = [words[words.index("--member") + 1] for words in offers if "--member" in words]
    if names and "--member" not in given:
        return [
            "--member",
            min(names, key=lambda x: (x in case.without_data, x in case.may_rejoin)),
        ]
    return [x for words in offers for x in words if x in CONSENTS and x not in given][:1]


def options_of(case: Case) -> tuple[str, ...]:
    """The hosts have no internet, so a lost binary must come from a directory."""
    return "--yes", "--etcd-dir", str(etcd_folder() / case.design.release)


def judged_run(
    program: Program, client: Client, before: Health, had_copy: bool, *answers: str
) -> dict[str, Any]:
    lab, case = program.lab, program.case
    code, printed, errors = program.run("repair", *options_of(case), *answers)
    after = stage.settled_health(lab, case, client, stage.PATIENCE)
    if had_copy and not after.complete and not has_copy(lab, case, client):
        outcome = LOST
    elif not had_copy and after.problem == KEYS_MISSING and not before.complete:
        outcome = PLANTED_LOSS
    else:
        outcome = outcome_of(case, before, after, code, printed + errors)
    return {
        "outcome": outcome,
        "exit_code": code,
        "problem": after.problem,
        "output": printed + errors,
    }


def outcome_of(case: Case, before: Health, after: Health, code: int | None, output: str) -> str:
    """Compare the health before and after. If it is not healed, the output must name a mistake,
    and what a person can do."""
    if not after.problem:
        return HEALED
    served_without_keys = before.serving - before.complete
    keys_survived = len(case.without_data) < case.design.size
    if keys_survived and not after.complete and after.serving - served_without_keys:
        return LOST
    if before.complete - after.complete:
        return WORSE
    if code == 0:
        return FALSE_SUCCESS
    if "Internal error" in output or not re.search(TASK, output):
        return UNEXPLAINED
    text = " ".join(output.split())
    clues = [clue for each in case.mistakes for clue in each.clues.values()]
    return EXPLAINED if any(matches(clue, text) for clue in clues) else UNEXPLAINED


def has_copy(lab: Lab, case: Case, client: Client) -> bool:
    """Search the hosts for a database or a WAL with all acknowledged keys."""
    for member in case.sound:
        folder = lab.host(member.host).root / "var/lib"
        for path in (*folder.glob("etcd*/**/db"), *folder.glob("etcd*/**/*.wal")):
            with suppress(OSError), path.open("rb") as file:
                beginning = file.read(2 << 20)
                if all(key in beginning for key in client.acknowledged):
                    return True
    return not client.acknowledged


def kill_in_a_change(program: Program) -> bool:
    """Start `repair`, and kill it soon after its first change on a host. False if it ends first."""
    lab, case = program.lab, program.case
    untouched = traces(lab, case)
    deadline = time.monotonic() + TIME_LIMIT
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with lab.start(program.argv("repair", *options_of(case)), cwd=lab.home, **quiet) as process:
        while process.poll() is None and time.monotonic() < deadline:
            if traces(lab, case) != untouched:
                time.sleep(Random(case.seed).expovariate(1))
                break
            time.sleep(0.15)
        process.kill()
    return process.returncode < 0


def traces(lab: Lab, case: Case) -> set[tuple[object, ...]]:
    seen = set()
    for member in case.sound:
        root = lab.host(member.host).root
        with suppress(OSError):  # a path has just been renamed
            for path in (each for pattern in WATCHED for each in root.glob(pattern)):
                status = path.lstat()
                seen.add((path, status.st_ino, status.st_mode, status.st_uid))
    return seen
