"""One run: a cluster starts from its saved state, and a command changes it while a writer and a
watcher run. During the command, a fault begins. At the end, another command finishes the change."""

from __future__ import annotations

import re
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path
from random import Random
from typing import Any

from lab.generators.faults import faults
from lab.generators.faults.eyes import ProcessObserver, Told, longest_stop
from lab.generators.faults.faults import NEW_DISK, Fault, Scene
from lab.generators.faults.judging import (
    ENDINGS,
    PATIENCE,
    Verdict,
    data_of,
    judge_stop,
    judge_writes,
    wanted_state,
)
from lab.generators.faults.operations import Operation, Words, move_to
from lab.generators.faults.stages import SavedCluster, SavedClusters
from lab.generators.faults.table import ITSELF
from lab.hosts.host import Host
from lab.hosts.site import CRASH_INJECTION, Site
from lab.support.crash_injection import last_begun, later
from lab.support.forking import ETCDPILOT
from lab.support.load import LoadProcess
from lab.support.paths import ROOT
from lab.support.programs import LabError
from lab.support.waits import happens

RATE = 10.0
TOLD = "told.jsonl"  # in the site's folder: who votes and who leads, as the members report it
HOLD = 6.0  # seconds until a fault is removed, unless the command ends earlier
MOST_PIECES = 90
KILLED = -9


@dataclass(frozen=True, slots=True)
class PlannedRun:
    """An operation with a fault and a version of etcd. `turn` numbers the repetitions. The same
    values lead to the same random choices."""

    operation: Operation
    fault: Fault
    version: str
    turn: int
    seed: int

    @property
    def name(self) -> str:
        return f"{self.operation.name}/{self.fault.name}/{self.turn}"

    def chance(self) -> Random:
        return Random(f"{self.seed}/{self.name}/{self.version}")


@dataclass
class Run:
    """The result of a run. `reached` is False if the command ended before the fault could begin.

    `code` and `again` are the exit codes of the command and of the one that finishes the change.
    `lines` is how many lines the command wrote to the journal, `runs` how often it was started. For
    `gap`, `stop` and `broken`, see `Verdict`. `said` has the output, and is only kept if a rule was
    violated.
    """

    operation: str
    fault: str
    turn: int
    version: str
    seed: int
    moment: str = ""
    step: str = ""
    reached: bool = True
    code: int | None = None
    again: int | None = None
    lines: int = 0
    runs: int = 1
    seconds: float = 0.0
    gap: float = 0.0
    stop: float = 0.0
    broken: list[str] = field(default_factory=list)
    said: list[str] = field(default_factory=list)

    def document(self) -> dict[str, Any]:
        found = asdict(self)
        if not self.broken:
            del found["said"]
        return found


def carry_out(stages: SavedClusters, cell: PlannedRun, lines: int) -> Run:
    """`lines` is how many lines the command writes to its journal without a fault."""
    began = time.monotonic()
    found = Run(cell.operation.name, cell.fault.name, cell.turn, cell.version, cell.seed)
    stage, verdict = stages.stage(cell.version), Verdict()
    try:
        _carry_out(stages, cell, stage, lines, found, verdict)
    except (AssertionError, LabError, RuntimeError, OSError, subprocess.SubprocessError) as problem:
        verdict.broken.append(f"{ITSELF}: {type(problem).__name__}: {problem}")
    found.broken, found.gap, found.stop = verdict.broken, verdict.gap, round(verdict.stop, 2)
    found.seconds = round(time.monotonic() - began, 1)
    return found


def _carry_out(
    stages: SavedClusters,
    cell: PlannedRun,
    stage: SavedCluster,
    lines: int,
    found: Run,
    verdict: Verdict,
) -> None:
    operation, chance = cell.operation, cell.chance()
    small = (
        (operation.newcomer, *NEW_DISK)
        if cell.fault is faults.FULL and operation.newcomer
        else None
    )
    site = stages.begin(stage, operation.hosts, small)
    operation.prepare(site)
    before, file = data_of(site.lab.hosts), site.file.read_text()
    scene = Scene(site, operation, chance, *(site.lab.all_hosts[1],) * 3)
    with beside(scene, verdict):
        verb = operation.verb(site)
        if cell.fault is faults.KILLED_AT_EVERY_STEP:
            run_with_kills(scene, verb, found, verdict)
        else:
            run_with_fault(scene, cell, verb, lines, found, verdict)
        # If the command was refused or killed before it changed the cluster file, it runs again.
        # Otherwise, `operation.again` finishes the change.
        applies, changed = operation.verb(site)[0] == "apply", site.file.read_text() != file
        begun = found.code == 0 or applies or changed
        found.again = finish_change(site, operation.again if begun else verb, found, verdict)
    endpoint = (
        f"https://{operation.host_of(operation.names[0], site).address}:{operation.ports[-1]}"
    )
    wrong = list(wanted_state(site, stage, operation.names, endpoint))
    # On a busy machine, all processes can pause for seconds, so that a check fails. A real problem
    # is still there at the second check.
    if wrong:
        found.said += wrong
        wrong = list(wanted_state(site, stage, operation.names, endpoint))
    verdict.broken += wrong
    gone = {where: path for where, path in before.items() if where not in data_of(site.lab.hosts)}
    verdict.require(not gone, f"data was deleted: {gone}")


def allow_another_try(file: Path, output: str) -> None:
    """If a fault has ended a changed member, follow the advice to watch longer."""
    if "raise etcd.watch-after-change" not in " ".join(output.split()):
        return
    text = file.read_text()
    if line := re.search(r"watch-after-change: (\d+)s", text):
        file.write_text(text.replace(line[0], f"watch-after-change: {int(line[1]) + 1}s"))
    else:
        file.write_text(text.replace("\netcd:\n", "\netcd:\n  watch-after-change: 1s\n"))


def finish_change(site: Site, words: Words, found: Run, verdict: Verdict) -> int:
    """After the fault, finish the change or repeat the command. It must succeed."""
    site.expire_locks()
    done = site.run(*words, code=None, timeout=PATIENCE)
    if "exited after the change" in done.stdout + done.stderr:
        found.said.append(done.stdout + done.stderr)
        allow_another_try(site.file, found.said[-1])
        done = site.run(*words, code=None, timeout=PATIENCE)
    found.said.append(f"$ {' '.join(words)}\n{done.stdout}{done.stderr}[{done.returncode}]")
    verdict.require(
        done.returncode == 0,
        f"the command after the fault, `{' '.join(words)}`, ended with {done.returncode}",
    )
    return done.returncode


# The command and the fault


def run_with_fault(
    scene: Scene, cell: PlannedRun, verb: Words, lines: int, found: Run, verdict: Verdict
) -> None:
    site, fault = scene.site, cell.fault
    before = len(site.journal())
    found.moment = moment_of(fault, lines, scene.chance)
    output = site.folder / "said"
    with output.open("w") as into:
        command = [*CRASH_INJECTION, found.moment, *verb] if found.moment else [ETCDPILOT, *verb]
        going = site.lab.start(command, cwd=site.folder, stdout=into, stderr=subprocess.STDOUT)
    try:
        if found.moment and not fault.kills:
            found.reached = happens(
                lambda: is_held(going.pid) or going.poll() is not None, PATIENCE
            ) and not ended(going)
            if found.reached:
                begin(scene, fault, before, found)
                going.send_signal(18)  # SIGCONT
                wait(going, HOLD)
                scene.lift()
        wait(going, PATIENCE)
        found.code = going.poll()
        verdict.require(found.code is not None, f"the command did not end within {PATIENCE:.0f} s")
    finally:
        going.kill()
        going.wait()
        scene.lift()
    if fault.kills:
        found.reached = found.code == KILLED
    text = output.read_text()
    found.said.append(f"$ {' '.join(verb)}\n{text}[{found.code}]")
    found.lines = len(site.journal()) - before
    good = (0,) if fault is faults.NONE else (*ENDINGS, KILLED)
    verdict.require(
        found.code in good and "Traceback" not in text,
        f"the command ended with {found.code}: {text[-1500:]}",
    )


def moment_of(fault: Fault, lines: int, chance: Random) -> str:
    """A random moment at which the controller is killed or paused: when a step is recorded but has
    not begun, in the middle of a step, or when it is complete but this is not recorded. Empty
    without a fault. For the format, see `lab.support.crash_injection`."""
    if fault is faults.NONE or not lines:
        return ""
    step = 2 * chance.randrange(max(1, lines // 2)) + 1
    hold = "" if fault.kills else "stop:"
    later = round(chance.uniform(0.02, 0.4), 2)
    return hold + chance.choice([f"after:{step}", f"after:{step}+{later}", f"before:{step + 1}"])


def begin(scene: Scene, fault: Fault, before: int, found: Run) -> None:
    """Find out which hosts the fault affects, and cause it. The controller is paused meanwhile."""
    found.step = scene.site.journal()[-1]["step"] if len(scene.site.journal()) > before else ""
    site, operation, chance = scene.site, scene.operation, scene.chance
    told = Told.last(site.folder / TOLD)
    hosts = {host.address: host for host in site.lab.all_hosts} | {
        move_to(site): site.lab.all_hosts[1]
    }
    named = [
        name
        for name in dict.fromkeys(re.findall(r"etcd-\d", found.step))
        if hosts_on(operation, name, site)
    ]
    scene.target = operation.host_of(chance.choice(named), site) if named else scene.target
    voters = [hosts[address] for address in told["voters"]]
    others = [host for host in voters if host.on and host.name != scene.target.name] or [
        scene.target
    ]
    scene.other = chance.choice(sorted(others, key=lambda host: host.name))
    scene.leader = hosts.get(told["leader"], scene.other)
    fault.begin(scene)
    found.step += f" · {fault.name}: target {scene.target.name}, other {scene.other.name}, leader {scene.leader.name}"


def hosts_on(operation: Operation, name: str, site: Site) -> bool:
    return operation.host_of(name, site).on


def run_with_kills(scene: Scene, verb: Words, found: Run, verdict: Verdict) -> None:
    """Start the command again and again, and kill it each time, until it ends by itself.

    It is killed by turns before a step, in the middle of one, and after one that is not recorded as
    done. Some steps leave nothing behind, such as a snapshot, and would be killed again and again.
    So if a step was already killed at the same moment, the next one is killed instead.
    """
    words, site, file = verb, scene.site, scene.site.file.read_text()
    moments = ("after:1", f"after:1+{scene.chance.uniform(0.01, 0.3):.2f}", "before:2")
    further, cut = dict.fromkeys(moments, 0), set[tuple[str, str]]()
    for found.runs in range(1, MOST_PIECES):
        moment = moments[(found.runs - 1) % 3]
        done = site.run_and_kill(later(moment, 2 * further[moment]), *words)
        found.code = done.returncode
        found.said.append(f"$ {' '.join(words)}\n{done.stdout}{done.stderr}[{done.returncode}]")
        # Taking over the lock of a killed command writes a line to the journal. The next command
        # would be killed at this line, before its first step.
        site.delete_locks()
        if done.returncode != KILLED:
            verdict.require(
                done.returncode == 0,
                f"the command ended with {done.returncode}: {done.stdout}{done.stderr}",
            )
            return
        here = moment, last_begun(site.state / "journal.jsonl")
        further[moment] = further[moment] + 1 if here in cut else 0
        cut.add(here)
        words = (
            scene.operation.again if verb[0] == "apply" or site.file.read_text() != file else verb
        )
    verdict.broken.append(f"the command would have to be started {MOST_PIECES} times or more")


def wait(going: subprocess.Popen[Any], seconds: float) -> None:
    try:
        going.wait(seconds)
    except subprocess.TimeoutExpired:
        pass


def ended(going: subprocess.Popen[Any]) -> bool:
    return going.poll() is not None


def is_held(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"
    except OSError:
        return False


# Writer, watcher and observers


@contextmanager
def beside(scene: Scene, verdict: Verdict) -> Iterator[None]:
    """Run the writer, the watcher and the observers from before the command until the change is
    complete. Then check what they recorded."""
    site = scene.site
    urls = endpoints(scene)
    records = Path(site.folder)
    told, eyes = records / TOLD, ProcessObserver(scene)
    load = LoadProcess(urls, records / "load.json", keys=site.state, rate=RATE)
    load.command[1:3] = ["-m", "lab.generators.faults.recorder", "--told", str(told)]
    try:
        load.begin(lambda command: site.lab.start(command, cwd=ROOT))
        eyes.start()
        yield
        seen = load.end()
        judge_writes(verdict, seen)
        eyes.stop()
        also = {move_to(site): site.lab.all_hosts[1].address}
        judge_stop(verdict, longest_stop(map(tuple, seen["pauses"]), eyes, Told.read(told, also)))
    finally:
        eyes.over.set()
        load.kill()


def endpoints(scene: Scene) -> list[str]:
    hosts: Sequence[Host] = scene.site.lab.all_hosts[: scene.operation.hosts]
    addresses = [host.address for host in hosts]
    if scene.operation.name == "member update HOST":
        addresses.append(move_to(scene.site))
    return [f"https://{address}:{port}" for address in addresses for port in scene.operation.ports]
