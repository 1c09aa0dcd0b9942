"""The command `lab/bin/broken`. Each job is a process with its own hosts."""

from __future__ import annotations

import json
import multiprocessing
import traceback
from argparse import ArgumentParser, BooleanOptionalAction, Namespace
from collections.abc import Iterator
from dataclasses import asdict
from itertools import islice
from multiprocessing.connection import Connection, wait
from pathlib import Path
from random import Random

from lab.generators.broken import stage
from lab.generators.broken.cases import ROWS, Wishes, draw
from lab.generators.broken.containers import cases as container_cases
from lab.generators.broken.containers import stage as container_stage
from lab.generators.broken.containers import trial as container_trial
from lab.generators.broken.installation import DIRECTORIES, LAYOUTS, RELEASES, ROUTES, Design
from lab.generators.broken.summary import Record, has_passed, lines_of, summary
from lab.generators.broken.table import FIRST, LATER
from lab.generators.broken.trial import try_case, verdict
from lab.hosts import Lab, LabError, why_not
from lab.hosts.engine_image import engine_folder, why_no_engines
from lab.hosts.etcd_binaries import debian_package_folder, etcd_folder
from lab.hosts.host_packages import why_no_packages
from lab.hosts.perimeter import as_client
from lab.support import forking


def parser() -> ArgumentParser:
    parser = ArgumentParser(
        prog="lab/bin/broken",
        description="Breaks installations of etcd, and judges doctor and repair.",
    )
    add = parser.add_argument
    add("--seed", type=seed_list, default=[1], help="such as 7, 1-50 or 3,9,12")
    add("--broken", type=int, metavar="N", help="go on from the seed until N were broken")
    add("--containers", action="store_true", help="draw containers; --repair follows all advice")
    add("--field", action="store_true", help="draw shells, wrappers, supervisors, links and NAT")
    add("--jobs", type=int, default=1, help="cases at the same time; most of a case is waiting")
    add("--program", action="append", type=absolute, help="an etcdpilot to judge; may be repeated")
    add("--repair", action="store_true", help="then run `repair --yes` of the first program")
    add(
        "--kill",
        type=int,
        nargs="?",
        const=1,
        default=0,
        metavar="N",
        help="in N cases, kill `repair` once in its changes, and repeat it",
    )
    add("--show", action="store_true", help="print the whole output of doctor and repair")
    add("--run", metavar="SCRIPT", help="run this on each host at the end, and print its output")
    add("--into", type=Path, default=Path("build/broken.jsonl"), help="default: %(default)s")
    add("--table", type=Path, metavar="FILE", help="only judge the findings of an earlier run")
    add("--list", action="store_true", help="only list the mistakes")
    add = parser.add_argument_group("in place of what the seed draws").add_argument
    add("--mistake", action="append", default=[], help="KIND[/ROW[/SUBJECT]] or none; repeatable")
    add("--layout", choices=(*LAYOUTS, *container_cases.LAYOUTS))
    add("--directory", choices=DIRECTORIES, help="what else /var/lib/etcd is")
    add("--route", choices=ROUTES, help="how the controller reaches the hosts")
    add("--size", type=int, choices=(1, 3))
    add("--tls", action=BooleanOptionalAction)
    add("--release", choices=RELEASES)
    add("--moment", choices=(FIRST, LATER), help="before the first start, or later")
    add("--on", choices=("one", "all"), help="the members that get a mistake")
    return parser


def seed_list(text: str) -> list[int]:
    ranges = [each.split("-") for each in text.split(",")]
    return [seed for ends in ranges for seed in range(int(ends[0]), int(ends[-1]) + 1)]


def absolute(path: str) -> str:
    return str(Path(path).absolute())


def wishes_of(asked: Namespace) -> Wishes:
    names = ("layout", "directory", "route", "size", "tls", "release")
    design = {name: getattr(asked, name) for name in names}
    given = {name: value for name, value in design.items() if value is not None}
    return Wishes(tuple(asked.mistake), given, asked.moment, asked.on, asked.field)


def what_is_missing() -> str | None:
    for folder in (debian_package_folder(), *(etcd_folder() / each for each in RELEASES)):
        if not folder.exists():
            return f"{folder} is missing: run `make lab`"
    return why_not() or why_no_packages()


def command(asked: Namespace) -> int:
    may_need_docker = asked.containers or asked.field or asked.layout == "docker-wrapper"
    if reason := what_is_missing() or (may_need_docker and why_no_engines()):
        raise LabError(reason)
    if asked.layout and asked.containers != (asked.layout in container_cases.LAYOUTS):
        raise LabError("--containers goes with the layouts compose and run, and only with them")
    if asked.containers and (asked.kill or asked.tls is not None or asked.mistake[1:]):
        raise LabError("--containers takes one mistake, and neither --kill nor --tls")
    if asked.containers and (asked.field or asked.directory or asked.route):
        raise LabError("--containers goes with none of --field, --directory and --route")
    if asked.list:
        designs = [Design(x, tls=True, release=y) for x in LAYOUTS for y in RELEASES]
        if asked.containers:
            designs = [container_cases.draw_design(Random(seed)) for seed in range(200)]
        for row in sorted(
            container_cases.TABLE if asked.containers else ROWS, key=lambda each: each.name
        ):
            print(f"{row.name}:", *sorted({x for each in designs for x in row.subjects(each)}))
        return 0
    asked.program = asked.program or [forking.ETCDPILOT]
    asked.repair = asked.repair or asked.kill
    records = []
    for record in judged_again(asked.table) if asked.table else new_records(asked):
        records.append(record)
        print(*lines_of(record), sep="\n", flush=True)
        if asked.show or asked.run:
            repair = record.get("repair", {})
            outputs = (each.get("output", "") for each in (repair, repair.get("answered", {})))
            print(record.get("shown", ""), *outputs, sep="\n")
    print("", *summary(records), sep="\n")
    return 0 if has_passed(records) else 1


def judged_again(file: Path) -> Iterator[Record]:
    for record in map(json.loads, file.read_text().splitlines()):
        drawing, judge = (
            (container_cases.draw, container_trial.verdict)
            if record.get("containers")
            else (draw, verdict)
        )
        case = drawing(record["seed"], Wishes(**record["wishes"]))
        if str(case) != record["case"]:
            raise LabError(f"{file}: seed {case.seed} was drawn from other tables of mistakes")
        verdicts = {name: judge(case, old["findings"]) for name, old in record["doctor"].items()}
        yield record | {"doctor": verdicts}


def new_records(asked: Namespace) -> Iterator[Record]:
    """Hand out seeds to the jobs, and save and yield what they send back."""
    drawing = container_cases.draw if asked.containers else draw
    drawing(asked.seed[0], wishes_of(asked))  # fails before any host boots
    seeds = iter(
        range(asked.seed[0], asked.seed[0] + 10 * asked.broken) if asked.broken else asked.seed
    )
    wanted = asked.broken or len(asked.seed)
    idle: list[Connection] = []
    has_docker: dict[Connection, bool] = {}
    kills_left = asked.kill
    busy: list[Connection] = []
    asked.into.parent.mkdir(parents=True, exist_ok=True)
    try:
        with asked.into.open("w") as file:
            while True:
                for seed in islice(seeds, min(asked.jobs, wanted) - len(busy)):
                    in_docker = asked.containers or draw(seed, wishes_of(asked)).design.in_docker
                    if idle and has_docker[idle[-1]] != in_docker:
                        idle.pop().close()  # gRPC's threads cannot move to another lab
                    busy.append(idle.pop() if idle else start_job(asked, in_docker))
                    has_docker[busy[-1]] = in_docker
                    busy[-1].send((seed, kills_left > 0))
                if not busy:
                    return
                job = wait(busy)[0]
                record = job.recv()
                busy.remove(job)
                idle.append(job)
                wanted -= record["state"] == "broken"
                kills_left -= record.get("repair", {}).get("killed", False)
                print(json.dumps(record), file=file, flush=True)
                yield record
    finally:
        for job in (*idle, *busy):
            job.close()


def start_job(asked: Namespace, in_docker: bool) -> Connection:
    ours, its = multiprocessing.Pipe()
    with its:
        multiprocessing.get_context("spawn").Process(
            target=work, args=(its, asked, in_docker)
        ).start()
    return ours


def work(parent: Connection, asked: Namespace, in_docker: bool) -> None:
    """Try each seed that the parent sends, until it closes the connection."""
    wishes = wishes_of(asked)
    if (asked.broken or len(asked.seed)) > 4 * asked.jobs:
        forking.allow()
    image = str(engine_folder()) if in_docker else ""
    lab = container_stage.boot() if asked.containers else Lab.up(asked.size or 3, node_image=image)
    with lab, lab.inside_controller() if asked.containers else as_client(lab):
        needs_new_hosts = False
        while True:
            try:
                seed, kills = parent.recv()
            except EOFError:
                return
            case = (container_cases.draw if asked.containers else draw)(seed, wishes)
            if needs_new_hosts:
                lab.clean()
            record = {"seed": case.seed, "case": str(case), "kind": case.kind}
            try:
                if asked.containers:
                    record |= container_trial.try_case(lab, case, asked)
                else:
                    record |= try_case(lab, case, asked, kills=kills)
            except Exception:  # one case must not end a run of hundreds
                record |= {"state": "not built", "problem": traceback.format_exc(), "doctor": {}}
            if not asked.containers:
                stage.clear(lab, case)
                needs_new_hosts = "repair" in record or record["state"] == "not built"
                needs_new_hosts |= not stage.can_be_cleared(case.design)
            parent.send(record | {"wishes": asdict(wishes), "containers": asked.containers})
