"""Tries cases in several processes. Each has its own hosts, and each case a time limit."""

from __future__ import annotations

import faulthandler
import json
import multiprocessing
import time
import traceback
from argparse import Namespace
from collections.abc import Iterator
from dataclasses import asdict
from itertools import islice
from multiprocessing.connection import Connection, wait

from lab.generators.broken import cases, stage, trial
from lab.generators.broken.cases import Case, Wishes
from lab.generators.broken.containers import cases as container_cases
from lab.generators.broken.containers import stage as container_stage
from lab.generators.broken.containers import trial as container_trial
from lab.generators.broken.disturbed import cases as disturbed_cases
from lab.generators.broken.disturbed import trial as disturbed_trial
from lab.generators.broken.summary import Record
from lab.hosts import Lab, ledger
from lab.hosts.engine_image import engine_folder
from lab.hosts.perimeter import as_client
from lab.support import forking

CASE_SECONDS, REPAIR_SECONDS = 480, 900
# Kinds of hosts. A job keeps to one: Docker's images and supervisord take longer to install than a
# case takes, and gRPC's threads cannot move to another lab.
PLAIN, CONTAINERS, DOCKER, SUPERVISORD = "plain", "containers", "docker-wrapper", "supervisord"
MOST_IDLE = 3  # jobs that wait for the next case of their kind


def draw(seed: int, wishes: Wishes, *, containers: bool, disturbed: bool) -> Case:
    if disturbed:
        return disturbed_cases.draw(seed, wishes, only_containers=containers)
    return (container_cases.draw if containers else cases.draw)(seed, wishes)


def case_of(seed: int, asked: Namespace) -> Case:
    return draw(seed, asked.wishes, containers=asked.containers, disturbed=bool(asked.disturb))


def hosts_for(case: Case) -> str:
    layout = case.design.layout
    if layout in container_cases.LAYOUTS:
        return CONTAINERS
    return layout if layout in (DOCKER, SUPERVISORD) else PLAIN


def not_built(problem: str) -> Record:
    return {"state": "not built", "problem": problem, "doctor": {}}


class Job:
    def __init__(self, asked: Namespace, hosts: str) -> None:
        self.asked, self.hosts = asked, hosts
        self.connection, its = multiprocessing.Pipe()
        context = multiprocessing.get_context("spawn")
        self.process = context.Process(target=work, args=(its, asked, hosts))
        with its:
            self.process.start()

    def fileno(self) -> int:
        return self.connection.fileno()

    def begin(self, case: Case, *, kills: bool) -> None:
        self.case, self.began = case, time.monotonic()
        self.connection.send((case.seed, kills))

    def record(self) -> Record:
        try:
            result = self.connection.recv()
        except EOFError, ConnectionError:
            self.process.join()
            ledger.clear_leftovers()
            result = not_built("its job has crashed or timed out: see the traceback on stderr")
        case, asked = self.case, self.asked
        return {"seed": case.seed, "case": str(case), "kind": case.kind, **result} | {
            "wishes": asdict(asked.wishes),
            "containers": asked.containers,
            "disturbed": bool(asked.disturb),
            "seconds": round(time.monotonic() - self.began),
        }


def cases_in_turn(asked: Namespace) -> Iterator[Case]:
    """With --disturb, all seeds are known beforehand, and those for the same hosts run together."""
    first = asked.seed[0]
    seeds = range(first, first + 10 * asked.broken) if asked.broken else asked.seed
    drawn = (case_of(seed, asked) for seed in seeds)
    return iter(sorted(drawn, key=hosts_for)) if asked.disturb else drawn


def job_for(case: Case, idle: list[Job], asked: Namespace) -> Job:
    for job in idle:
        if job.hosts == hosts_for(case):
            idle.remove(job)
            return job
    if len(idle) > (0 if asked.disturb else MOST_IDLE):
        idle.pop(0).connection.close()
    return Job(asked, hosts_for(case))


def new_records(asked: Namespace) -> Iterator[Record]:
    """Hand out cases to the jobs, and save and yield what they send back."""
    waiting = cases_in_turn(asked)
    wanted, kills_left = asked.broken or len(asked.seed), asked.kill
    idle: list[Job] = []
    busy: list[Job] = []
    asked.into.parent.mkdir(parents=True, exist_ok=True)
    try:
        with asked.into.open("w") as file:
            while True:
                for case in islice(waiting, min(asked.jobs, wanted) - len(busy)):
                    busy.append(job_for(case, idle, asked))
                    busy[-1].begin(case, kills=kills_left > 0)
                if not busy:
                    return
                job = wait(busy)[0]
                record = job.record()
                busy.remove(job)
                if job.process.is_alive():
                    idle.append(job)
                wanted -= record["state"] == "broken"
                kills_left -= record.get("repair", {}).get("killed", False)
                print(json.dumps(record), file=file, flush=True)
                yield record
    finally:
        for job in (*idle, *busy):
            job.connection.close()


def limit_time(asked: Namespace) -> None:
    """End this process with the stacks of its threads when the time is over, wherever it hangs."""
    seconds = CASE_SECONDS * max(asked.disturb, len(asked.program))
    faulthandler.dump_traceback_later(seconds + REPAIR_SECONDS * bool(asked.repair), exit=True)


def boot(hosts: str, size: int) -> Lab:
    if hosts == CONTAINERS:
        return container_stage.boot()
    return Lab.up(size, node_image=str(engine_folder()) if hosts == DOCKER else "")


def seeds_from(parent: Connection, asked: Namespace) -> Iterator[tuple[int, bool]]:
    while True:
        faulthandler.cancel_dump_traceback_later()
        parent.poll(None)
        limit_time(asked)
        try:
            yield parent.recv()
        except EOFError, ConnectionError:
            return


def work(parent: Connection, asked: Namespace, hosts: str) -> None:
    """Try each seed that the parent sends, until it closes the connection."""
    if asked.disturb or (asked.broken or len(asked.seed)) > 4 * asked.jobs:
        forking.allow()
    limit_time(asked)
    lab = boot(hosts, asked.size or 3)
    with lab, lab.inside_controller() if hosts == CONTAINERS else as_client(lab):
        if asked.disturb:  # restarts are timed by the first look, so it must not wait for imports
            lab.run_etcdpilot([asked.program[0], "--version"], cwd=lab.home)
        needs_new_hosts = False
        for seed, kills in seeds_from(parent, asked):
            case = case_of(seed, asked)
            if needs_new_hosts:
                lab.clean()
            record = try_case(lab, case, asked, kills=kills)
            if hosts != CONTAINERS:
                stage.clear(lab, case)
                needs_new_hosts = "repair" in record or record["state"] == "not built"
                needs_new_hosts |= not stage.can_be_cleared(case)
            parent.send(record)


def try_case(lab: Lab, case: Case, asked: Namespace, *, kills: bool) -> Record:
    try:
        if asked.disturb:
            return disturbed_trial.try_case(lab, case, asked)
        if asked.containers:
            return container_trial.try_case(lab, case, asked)
        return trial.try_case(lab, case, asked, kills=kills)
    except Exception:  # one case must not end a run of hundreds
        return not_built(traceback.format_exc())
