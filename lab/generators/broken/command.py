"""The command `lab/bin/broken`."""

from __future__ import annotations

import json
from argparse import ArgumentParser, BooleanOptionalAction, Namespace
from collections.abc import Iterator
from pathlib import Path
from random import Random

from lab.generators.broken.cases import ROWS, Wishes
from lab.generators.broken.containers import cases as container_cases
from lab.generators.broken.containers import trial as container_trial
from lab.generators.broken.disturbed import summary as disturbed_summary
from lab.generators.broken.disturbed.disturbances import EFFECTS, PROBES
from lab.generators.broken.disturbed.faults import IN_CONTAINERS, ON_HOSTS
from lab.generators.broken.disturbed.judge import judged
from lab.generators.broken.evidence import evidence_verdict
from lab.generators.broken.installation import DIRECTORIES, LAYOUTS, RELEASES, ROUTES, Design
from lab.generators.broken.jobs import draw, new_records
from lab.generators.broken.summary import Record, has_passed, lines_of, repairs_in, summary
from lab.generators.broken.table import FIRST, LATER
from lab.generators.broken.trial import verdict
from lab.hosts import LabError, why_not
from lab.hosts.engine_image import why_no_engines
from lab.hosts.etcd_binaries import debian_package_folder, etcd_folder
from lab.hosts.host_packages import why_no_packages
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
    add(
        "--disturb",
        type=int,
        nargs="?",
        const=1,
        default=0,
        metavar="N",
        help="judge every finding, also with N failing probes and N restarts in each case",
    )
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
    add(
        "--without-rules",
        action="store_true",
        help="also judge the evidence that doctor shows without its catalogue and its rules",
    )
    add("--show", action="store_true", help="print the whole output of doctor and repair")
    add("--run", metavar="SCRIPT", help="run this on each host at the end, and print its output")
    add("--into", type=Path, default=Path("build/broken.jsonl"), help="default: %(default)s")
    add("--table", type=Path, metavar="FILE", help="only judge the findings of an earlier run")
    add("--list", action="store_true", help="only list the mistakes")
    add = parser.add_argument_group("in place of what the seed draws").add_argument
    add("--mistake", action="append", default=[], help="KIND[/ROW[/SUBJECT]] or none; repeatable")
    add("--probe", default="", help="for --disturb: PROBE, EFFECT or PROBE/EFFECT")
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


def check_options(asked: Namespace) -> None:
    may_need_docker = asked.containers or asked.field or asked.layout == "docker-wrapper"
    may_need_docker |= bool(asked.disturb) and not asked.layout
    if reason := what_is_missing() or (may_need_docker and why_no_engines()):
        raise LabError(reason)
    if asked.layout and asked.containers != (asked.layout in container_cases.LAYOUTS):
        raise LabError("--containers goes with the layouts compose and run, and only with them")
    if asked.containers and (asked.kill or asked.tls is not None or asked.mistake[1:]):
        raise LabError("--containers takes one mistake, and neither --kill nor --tls")
    if asked.containers and (asked.field or asked.directory or asked.route):
        raise LabError("--containers goes with none of --field, --directory and --route")
    if asked.disturb and (asked.broken or asked.repair or asked.run or asked.moment):
        raise LabError("--disturb goes with none of --broken, --repair, --kill, --run and --moment")
    if asked.disturb and (asked.mistake[1:] or asked.program[1:]):
        raise LabError("--disturb takes one mistake and one program")
    if asked.probe and not (asked.disturb and set(asked.probe.split("/")) <= {*PROBES, *EFFECTS}):
        raise LabError("--probe needs --disturb, and names from --disturb --list")


def list_mistakes(asked: Namespace) -> None:
    if asked.disturb:
        print("on hosts:", *(each.name for each in ON_HOSTS))
        print("in containers:", *(each.name for each in IN_CONTAINERS))
        print("probes:", *PROBES)
        print("effects:", *EFFECTS)
        return
    designs = [Design(x, tls=True, release=y) for x in LAYOUTS for y in RELEASES]
    if asked.containers:
        designs = [container_cases.draw_design(Random(seed)) for seed in range(200)]
    for row in sorted(container_cases.TABLE if asked.containers else ROWS, key=lambda x: x.name):
        print(f"{row.name}:", *sorted({x for each in designs for x in row.subjects(each)}))


def command(asked: Namespace) -> int:
    asked.program = asked.program or [forking.ETCDPILOT]
    asked.repair = asked.repair or asked.kill
    asked.wishes = wishes_of(asked)
    check_options(asked)
    if asked.list:
        list_mistakes(asked)
        return 0
    records = []
    for record in judged_again(asked.table) if asked.table else new_records(asked):
        records.append(record)
        show(record, asked)
    if any(each.get("disturbed") for each in records):
        print("", *disturbed_summary.summary(records), sep="\n")
        return 0 if disturbed_summary.has_passed(records) else 1
    print("", *summary(records), sep="\n")
    return 0 if has_passed(records) else 1


def show(record: Record, asked: Namespace) -> None:
    if record.get("disturbed"):
        print(*disturbed_summary.lines_of(record, shows_all=asked.show), sep="\n", flush=True)
        return
    print(*lines_of(record), sep="\n", flush=True)
    if asked.show or asked.run:
        runs = (x for each in repairs_in(record) for x in (each, each.get("answered", {})))
        outputs = (each.get("output", "") for each in runs)
        print(record.get("shown", ""), *outputs, sep="\n")


def judged_again(file: Path) -> Iterator[Record]:
    for record in map(json.loads, file.read_text().splitlines()):
        mode = {name: record.get(name, False) for name in ("containers", "disturbed")}
        case = draw(record["seed"], Wishes(**record["wishes"]), **mode)
        if str(case) != record["case"]:
            raise LabError(f"{file}: seed {case.seed} was drawn from other tables of mistakes")
        if "looks" in record:
            yield record | {"looks": judged(case, record["looks"])}
            continue
        judge = container_trial.verdict if mode["containers"] else verdict
        verdicts = {name: judge(case, old["findings"]) for name, old in record["doctor"].items()}
        if "evidence" in record:
            record["evidence"] = evidence_verdict(case, record["evidence"]["screen"])
        yield record | {"doctor": verdicts}
