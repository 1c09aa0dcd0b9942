"""Runs one sequence while a writer and a watcher use the cluster, and checks whether every promise
held."""

from __future__ import annotations

import json
import os
import pty
import re
import secrets
import shutil
import signal
import subprocess
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Any

from lab.generators.faults.running import allow_another_try, is_held
from lab.generators.sequences.machines import machines_of
from lab.generators.sequences.places import Place, Undo, interrupted_command, run_etcdpilot
from lab.generators.sequences.sequence import (
    Command,
    ExpectedState,
    Fault,
    Moment,
    Sequence,
    Words,
    changes,
)
from lab.support.load import LoadProcess
from lab.support.paths import HEALTH_CHECK, ROOT
from lab.support.programs import LabError

RATE = 10.0  # writes a second
PATIENCE = 420.0  # seconds; a command that takes longer counts as hanging
ATTEMPTS = 12  # the number of commands after which a change must be complete
ENDINGS = (0, 1, 2, 3, 4, 5, 6, -signal.SIGKILL)
ABORTED = 130
SUGGESTED = re.compile(
    r"etcdpilot ((?:apply|up|member|repair|restart|recover|restore|pki|upgrade|defrag)\b[^\n`,;()]*)"
)
APPLY = ("apply", "--yes")
UPKEEP = ("upkeep", "run")
DRAFTED, FIRST_DRAFT = "max-txn-ops", 1000


class Violation(Exception):
    """A promise that did not hold."""


@dataclass
class Run:
    """The result of a sequence. `problem` is empty if every promise held. `said` has all commands
    and their output."""

    problem: str = ""
    said: list[str] = field(default_factory=list)
    written: int = 0
    commands: int = 0
    seconds: float = 0.0
    itself: bool = False  # this machine or the test failed, not etcdpilot
    regrets: Counter[tuple[str, str]] = field(default_factory=Counter)


def run(place: Place, sequence: Sequence, kind: type[Runner]) -> Run:
    found, began = Run(), time.monotonic()
    runner = kind(place, ExpectedState.at_first(sequence), found)
    try:
        runner.live(sequence)
    except Violation as violation:
        found.problem = str(violation)
        found.said.append(place.log_tails())
    except (AssertionError, LabError, OSError, RuntimeError, subprocess.SubprocessError) as problem:
        found.problem, found.itself = f"{type(problem).__name__}: {problem}", True
    finally:
        runner.writer.kill()
        place.close()
    found.seconds = round(time.monotonic() - began, 1)
    return found


@dataclass
class RunningCommand:
    """A running command."""

    process: subprocess.Popen[Any]
    output: Path
    began: float = field(default_factory=time.monotonic)
    suspended: bool = False  # by a fault, not because it stopped at a moment of its journal

    @property
    def ended(self) -> bool:
        return self.process.poll() is not None

    def suspend(self) -> None:
        self.suspended = True
        self.send(signal.SIGSTOP)

    def resume(self) -> None:
        self.send(signal.SIGCONT)
        self.suspended = False

    def send(self, sent: signal.Signals) -> None:
        with suppress(ProcessLookupError):
            self.process.send_signal(sent)


class Runner:
    def __init__(self, place: Place, agreed: ExpectedState, found: Run) -> None:
        self.place, self.agreed, self.found = place, agreed, found
        self.writer = LoadProcess([], Path())
        self.kept: dict[str, set[str]] = {}  # acknowledged keys by the prefix of their writer
        self.removed: set[str] = set()  # members whose removal the user has confirmed
        self.undo: list[tuple[float, Undo]] = []  # when a fault ends, and how
        self.also: list[tuple[Words, RunningCommand]] = []
        self.revoked: list[Path] = []  # the certificates that no member may accept
        self.wants_draft = False  # before the next command
        self.drafted = ""  # the value of `DRAFTED`, until `apply` is typed

    def live(self, sequence: Sequence) -> None:
        self.place.start(sequence)
        self.begin_writing()
        for command in sequence.commands:
            if command.words == ("destroy",):
                self.end()
                self.destroy(command.faults)
                return
            self.carry_out(command)
        self.end()

    # One command

    def carry_out(self, command: Command) -> None:
        """Run the command with its faults, and then those that a user would type until the change
        is complete."""
        if self.agreed.after(command.words) is None:
            return
        words: Words
        match command.words:
            case ("draft",):
                self.wants_draft = True
                return
            case ("decline", *declined):
                self.decline(tuple(declined))
                return
            case ("set", option, value):
                self.place.edit(option, value)
                words = APPLY
            case ("user", name):
                self.place.add_user(name)
                words = APPLY
            case ("password", user):
                self.place.password_file(user).write_text(secrets.token_hex(12) + "\n")
                words = APPLY
            case ("member", "update", name):
                moved = self.place.move(name)
                if moved is None:
                    return
                words = (*command.words, *moved, "--yes")
            case ("member", "replace", name):
                self.place.wipe(name)
                words = (*command.words, "--yes")
            case ("pki", "revoke", name):
                self.issue_client(name)
                words = (*command.words, "--yes")
            case ("restore",):
                self.back_up()
                words = ("restore", "latest", *self.place.confirmed)
            case ("recover", "quorum"):
                self.lose_majority()
                words = ("recover", "quorum", *self.place.confirmed)
            case _:
                words = self.typed(command.words)
        self.agree(command.words)
        if self.wants_draft:
            self.draft()
        before = self.member_ids()
        code, output = self.disturb(words, command.faults)
        self.finish(words, code, output, before)
        for also, going in self.also:
            going.process.wait(PATIENCE)
            self.note(also, going.process.returncode, going.output.read_text())
            self.finish(also, going.process.returncode, going.output.read_text(), before)
        self.also.clear()
        self.require_draft_pending(words)
        if command.words[:2] == ("pki", "revoke"):
            self.require_refusals()
        if command.words[0] in ("restore", "recover") and command.words[-1] != "nospace":
            self.begin_writing()

    def draft(self) -> None:
        """Give an option a value that it never had, and do not apply that."""
        self.wants_draft, self.drafted = False, str(FIRST_DRAFT + self.found.commands)
        self.place.edit(DRAFTED, self.drafted)
        self.found.said.append(f"{time.strftime('%X')} sets {DRAFTED} to {self.drafted}")

    def require_draft_pending(self, words: Words) -> None:
        """The edit must still be in the cluster file, and no running etcd may have it."""
        if not self.drafted:
            return
        if f"{DRAFTED}: {self.drafted}\n" not in self.place.file.read_text():
            raise Violation(f"`{' '.join(words)}` has dropped a pending edit from the cluster file")
        setting = re.compile(rf"(?i){DRAFTED.replace('-', '.')}.{self.drafted}")
        for name in sorted(self.place.running()):
            if setting.search(machines_of(self.place).settings(name)):
                raise Violation(f"`{' '.join(words)}` has given a pending edit to {name}")

    def typed(self, words: Words) -> Words:
        """The command with all its arguments."""
        match words:
            case ("member", "add", name):
                return (*words, *self.place.address_words(name), "--yes")
            case ("upgrade", release):
                from lab.hosts.etcd_binaries import etcd_folder

                return (*words, "--etcd-dir", str(etcd_folder() / release), "--yes")
            case ("member", "move-leader", _) | ("up",) | ("backup" | "upkeep", _):
                return words
            case ("down",):
                return (*words, *self.place.confirmed)
            case ("defrag",):
                return (*words, "--all", "--yes")
            case ("pki", "rotate-ca"):
                return (*words, "--again", "--yes")
            case _:
                return (*words, "--yes")

    def agree(self, words: Words) -> None:
        self.agreed = self.agreed.after(words) or self.agreed
        if words[:2] == ("member", "remove"):
            self.removed.add(words[2])
        if words[:2] == ("member", "add"):
            self.removed.discard(words[2])

    def finish(self, words: Words, code: int | None, output: str, before: dict[str, str]) -> None:
        """Run the same command again, or the one that its message suggests, until it succeeds."""
        followed = Counter[Words]()
        typed = words
        for _ in range(ATTEMPTS):
            if code == 0 and typed == words:
                return
            if code == 1 and typed == words == UPKEEP and followed[UPKEEP]:
                self.require_only_findings()
                return
            if code in (2, 3) and self.is_complete(words, before):
                return
            typed = (
                words
                if code == 0
                else next((each for each in self.suggested(output) if followed[each] < 3), words)
            )
            followed[typed] += 1
            allow_another_try(self.place.file, output)
            self.place.time_passes()
            code, output = self.type(typed)
            if typed[:2] == ("member", "remove") and code == 0:
                self.agree(typed[:3])  # the message suggested to remove this member
        raise Violation(
            f"`{' '.join(words)}` never finishes; its last output ({code}):\n{output[-1500:]}"
        )

    def require_only_findings(self) -> None:
        """`upkeep run` leaves what `doctor` finds to a person, such as a release with known bugs.
        Once the cluster is repaired, all its other tasks must succeed."""
        self.settle()
        _, output = self.type(UPKEEP)
        if failed := set(re.findall(r"(?m)^\s*✗ (\S+)", output)) - {"doctor"}:
            raise Violation(f"`upkeep run` fails at {sorted(failed)}:\n{output[-1500:]}")

    def is_complete(self, words: Words, before: dict[str, str]) -> bool:
        """Whether a `member` command had already finished its change when it was interrupted, so
        that it is correct to refuse it now."""
        now = self.member_ids()
        if words[0] != "member" or now.keys() != self.agreed.members:
            return False
        return words[1] != "replace" or now[words[2]] != before.get(words[2])

    def suggested(self, output: str) -> list[Words]:
        """Commands in a message that change something. Those that remove a member without the
        user's consent are ignored."""
        found = list[Words]()
        for match in SUGGESTED.finditer(output):
            words = tuple(match[1].strip().rstrip(".").split())
            if any(word.isupper() for word in words) or "…" in words:
                continue  # it contains a placeholder
            removed = {word for option, word in pairwise(words) if option == "--allow-removal"}
            if removed - self.removed or "--lost" in words:
                continue
            if (
                words[0] not in ("up",)
                and words[:2] != ("member", "move-leader")
                and "--yes" not in words
            ):
                words = (*words, "--yes")
            found.append(words)
        return found

    def type(self, words: Words) -> tuple[int | None, str]:
        words = self.place.as_typed(words)
        code, output = self.place.run(run_etcdpilot(*words), PATIENCE)
        self.note(words, code, output)
        return code, output

    def note(self, words: Words, code: int | None, output: str) -> None:
        self.found.commands += 1
        if words[0] == "apply":
            self.drafted = ""
        self.found.said.append(
            f"{time.strftime('%X')} $ etcdpilot {' '.join(words)}\n{output}[{code}]"
        )
        if code is None:
            raise Violation(
                f"`{' '.join(words)}` has not ended after {PATIENCE:.0f} s:\n{output[-1500:]}"
            )
        if code not in ENDINGS or "Traceback" in output:
            raise Violation(f"`{' '.join(words)}` ended with {code}:\n{output[-1500:]}")

    # Faults

    def disturb(self, words: Words, faults: tuple[Fault, ...]) -> tuple[int, str]:
        """Run the command, and begin each fault at its moment. If a moment does not come, its fault
        begins after the command."""
        held = next((fault for fault in faults if fault.moment.step), None)
        waiting = sorted(
            (fault for fault in faults if fault is not held),
            key=lambda fault: fault.moment.milliseconds,
        )
        arguments = (
            interrupted_command(journal_moment(held.moment), *words)
            if held
            else run_etcdpilot(*words)
        )
        going = self.spawn(arguments)
        while not going.ended:
            now = time.monotonic()
            if held and not going.suspended and is_held(going.process.pid):
                resumes = self.begin_fault(held, going)
                held = None
                if resumes:
                    going.send(signal.SIGCONT)
            if waiting and now - going.began > waiting[0].moment.milliseconds / 1000:
                self.begin_fault(waiting.pop(0), going)
            self.end_faults(now)
            if now - going.began > PATIENCE:
                going.process.kill()
                self.note(words, None, going.output.read_text())
            time.sleep(0.01)
        for fault in [*([held] if held else []), *waiting]:
            self.begin_fault(fault, going)
        self.end_faults(float("inf"))
        self.note(words, going.process.returncode, going.output.read_text())
        return going.process.returncode, going.output.read_text()

    def spawn(self, arguments: list[str], folder: Path | None = None) -> RunningCommand:
        output = self.place.folder / f"output-{time.monotonic_ns()}"
        with output.open("w") as into:
            process = self.place.spawn(
                arguments, stdout=into, stderr=subprocess.STDOUT, cwd=folder or self.place.folder
            )
        return RunningCommand(process, output)

    def end_faults(self, now: float) -> None:
        for due in [each for each in self.undo if each[0] <= now]:
            self.undo.remove(due)
            due[1]()

    def begin_fault(self, fault: Fault, going: RunningCommand) -> bool:
        """Begin the fault. Returns whether a controller that was stopped for it may continue at
        once."""
        self.found.said.append(f"{time.strftime('%X')} {fault.moment}: {' '.join(fault.words)}")
        place = self.place
        match fault.words:
            case ("kill", "controller"):
                going.send(signal.SIGKILL)
            case ("suspend", "controller", milliseconds, _):
                going.suspend()
                self.later(milliseconds, going.resume)
                return False
            case ("take-over",):
                going.suspend()
                self.take_over()
                going.resume()
            case ("kill", name):
                place.kill(self.member(name))
            case ("crash", name):
                self.later("1000", place.crash(self.member(name)))
            case ("wipe", name):
                place.wipe(self.member(name))
            case ("fill-disk", name, milliseconds, _):
                self.later(milliseconds, place.fill_disk(name))
            case ("suspend", name, milliseconds, _):
                self.later(milliseconds, place.suspend(self.member(name)))
            case ("cut-off", "controller-from", name, milliseconds, _):
                self.later(milliseconds, place.cut_off_controller_from(self.member(name)))
            case ("cut-off", name, milliseconds, _):
                self.later(milliseconds, place.cut_off(self.member(name)))
            case ("edit", option, value):
                place.edit(option, value)
                self.agree(changes(fault.words))
            case ("also", *another):
                self.begin_another(tuple(another))
            case _:
                raise ValueError(f"no such fault: {fault}")
        return True

    def later(self, milliseconds: str, undo: Undo) -> None:
        self.undo.append((time.monotonic() + int(milliseconds) / 1000, undo))

    def member(self, name: str) -> str:
        """The leader's name for `leader`. Any running member if there is no leader."""
        if name != "leader":
            return name
        for line in self.statuses():
            status = line["Status"]
            if status["header"]["member_id"] == status.get("leader"):
                return next(
                    (
                        name
                        for name, member in self.member_ids().items()
                        if int(member) == status["leader"]
                    ),
                    "etcd-0",
                )
        return min(self.place.running(), default="etcd-0")

    def take_over(self) -> None:
        """Run `apply` on another controller, after the first one has given no sign for half a
        minute."""
        folder = self.place.second_controller()
        self.place.time_passes()
        confirmed = tuple(
            word for name in sorted(self.removed) for word in ("--allow-removal", name)
        )
        code, output = self.place.run(run_etcdpilot(*APPLY, *confirmed), PATIENCE, cwd=folder)
        self.note(APPLY, code, output)
        if folder != self.place.folder:  # otherwise the first one is outdated from now on
            newer, older = (each / ".etcdpilot" for each in (folder, self.place.folder))
            shutil.copytree(newer, older, dirs_exist_ok=True)

    def begin_another(self, words: Words) -> None:
        if self.agreed.after(words) is None:
            return
        self.agree(words)
        typed = self.typed(words)
        self.also.append((typed, self.spawn(run_etcdpilot(*typed))))

    # Commands that need preparation

    def decline(self, words: Words) -> None:
        """Run the command in a terminal and answer "no", then run it without a terminal. Neither
        may change the cluster file."""
        before = self.place.file.read_text()
        typed = tuple(word for word in self.typed(words) if word != "--yes")
        for answers in (True, False):
            code, output = (
                self.at_terminal(typed)
                if answers
                else self.place.run(run_etcdpilot(*typed), PATIENCE)
            )
            self.note(typed, 3 if code == ABORTED else code, output)
            if code == 0 and "Nothing to do" not in output:
                raise Violation(
                    f"`{' '.join(typed)}` was carried out without a confirmation:\n{output[-1500:]}"
                )
            if self.place.file.read_text() != before:
                raise Violation(
                    f"`{' '.join(typed)}` was declined, but changed the cluster file:\n{output[-1500:]}"
                )

    def at_terminal(self, words: Words) -> tuple[int, str]:
        ours, theirs = pty.openpty()
        process = self.place.spawn(
            run_etcdpilot(*words),
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
            start_new_session=True,
        )
        os.close(theirs)
        os.write(ours, b"n\n" * 3)
        said = b""
        with suppress(OSError):  # the other end was closed
            while part := os.read(ours, 65536):
                said += part
        os.close(ours)
        return process.wait(PATIENCE), said.decode(errors="replace")

    def issue_client(self, name: str) -> None:
        """Issue the certificate that is to be revoked, and see that the members accept it."""
        folder = self.place.folder / f"client-{len(self.revoked)}"
        words = ("pki", "client", name, "--out", str(folder))
        self.finish(words, *self.type(words), {})
        self.revoked.append(folder / f"{name}.crt")
        if self.place.running() and not self.accepting(self.revoked[-1]):
            raise AssertionError(f"no member accepts the new certificate of {name}")

    def back_up(self) -> None:
        """Save a backup that contains all acknowledged writes. The restore may lose later ones."""
        self.settle()
        self.end_writing()
        self.finish(("backup", "save"), *self.type(("backup", "save")), {})
        if self.etcdctl("put", "after-the-backup", "may be lost") == "":
            raise AssertionError("no write after the backup")

    def lose_majority(self) -> None:
        """Remove the data of all members but one. The remaining one has all acknowledged writes."""
        self.settle()
        self.end_writing()
        survivor = min(self.agreed.members)
        if not self.etcdctl("get", "any", "--consistency=l", "-w", "json", survivor=survivor):
            raise AssertionError(f"{survivor} does not answer")
        for name in self.agreed.members - {survivor}:
            self.place.wipe(name)

    # The end

    def settle(self) -> None:
        """Run `apply` until the plan is empty."""
        for _ in range(3):
            code, output = self.place.run(run_etcdpilot("plan", "--exit-code"), PATIENCE)
            if code == 0:
                return
            self.finish(APPLY, *self.type(APPLY), {})
        raise Violation(
            f"`apply` succeeds, but the plan is never empty ({code}):\n{output[-1500:]}"
        )

    def end(self) -> None:
        self.settle()
        deadline = time.monotonic() + 30  # a member that has just started needs a moment
        while (judged := self.place.run(list(HEALTH_CHECK), PATIENCE))[
            0
        ] != 0 and time.monotonic() < deadline:
            time.sleep(0.5)
        self.note(("the health check",), *judged)
        if judged[0] != 0:
            raise Violation(f"the cluster is not healthy:\n{judged[1][-1500:]}")
        self.require_members()
        self.end_writing()
        for prefix, acknowledged in self.kept.items():
            there = set(self.etcdctl("get", prefix, "--prefix", "--keys-only").split())
            if lost := sorted(acknowledged - there):
                raise Violation(f"{len(lost)} acknowledged writes are lost: {lost[:5]}")
        self.require_users()
        self.require_refusals()
        for option, value in self.agreed.options.items():
            if f"{option}: {value}\n" not in self.place.file.read_text():
                raise Violation(f"the cluster file must set {option} to {value}, but does not")

    def require_users(self) -> None:
        """Each user logs in with the password in its file, and nobody gets in without one."""
        variant = self.agreed.variant
        if not variant.auth:
            return
        for user in ("root", *sorted(self.agreed.users)):
            login = f"{user}:{self.place.password_file(user).read_text().strip()}"
            if not self.etcdctl("get", "any", "-w", "json", login=login):
                raise Violation(f"{user} cannot log in with the password in its file")
        if self.etcdctl("get", "any", "-w", "json", login="nobody:wrong"):
            raise Violation("authentication is off")

    def require_refusals(self) -> None:
        """No member that runs may accept a revoked certificate."""
        for certificate in self.revoked:
            if members := self.accepting(certificate):
                raise Violation(f"{members} accept the revoked certificate {certificate.name}")

    def accepting(self, certificate: Path) -> list[str]:
        """Name the members that let this certificate in, with root's login if they need one."""
        has_auth = self.agreed.variant.auth
        login = f"root:{self.place.password_file('root').read_text().strip()}" if has_auth else ""
        words = ("--command-timeout", "2s", "endpoint", "status")
        return [
            name
            for name in sorted(self.place.running())
            if self.place.etcdctl(
                self.agreed,
                "--endpoints",
                self.place.client_url(name),
                *words,
                login=login,
                certificate=certificate,
            )
        ]

    def destroy(self, faults: tuple[Fault, ...]) -> None:
        """Run `destroy` as the last command. Afterwards, no etcd may run."""
        words = ("destroy", "--yes-i-mean", self.place.name)
        code: int | None
        code, output = self.disturb(words, faults)
        for _ in range(ATTEMPTS):
            if code == 0:
                break
            if code == 2 and not self.place.running():
                break  # the interrupted run was complete: the cluster no longer exists
            self.place.time_passes()
            code, output = self.type(words)
        if self.place.running():
            raise Violation(
                f"after `destroy` etcd still runs as {sorted(self.place.running())}:\n{output[-1500:]}"
            )

    def require_members(self) -> None:
        """Ask etcd whether the cluster has exactly the members that the user agreed to. All must
        vote, and run the agreed release."""
        listed = json.loads(self.etcdctl("member", "list", "-w", "json"))["members"]
        members = {each.get("name", ""): each.get("isLearner", False) for each in listed}
        if members != dict.fromkeys(self.agreed.members, False):
            raise Violation(
                f"agreed: {sorted(self.agreed.members)}; in the cluster (name, learner): {members}"
            )
        if self.place.running() != self.agreed.members:
            raise Violation(
                f"etcd runs as {sorted(self.place.running())}, agreed: {sorted(self.agreed.members)}"
            )
        releases = {line["Status"]["version"] for line in self.statuses()}
        if releases != {self.agreed.release}:
            raise Violation(f"agreed: etcd {self.agreed.release}; members run {sorted(releases)}")

    # etcd's own answers

    def member_ids(self) -> dict[str, str]:
        """Name and ID of every member; empty if no member answers."""
        listed = json.loads(self.etcdctl("member", "list", "-w", "json") or "{}")
        return {each.get("name", ""): str(each["ID"]) for each in listed.get("members", ())}

    def statuses(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = json.loads(
            self.etcdctl("endpoint", "status", "--cluster", "-w", "json") or "[]"
        )
        return found

    def etcdctl(self, *words: str, survivor: str = "", login: str = "") -> str:
        """The answer of the first member that gives one. With `survivor`, only this member is
        asked."""
        for endpoint in self.urls(survivor):
            said = self.place.etcdctl(
                self.agreed, "--endpoints", endpoint, "--dial-timeout", "1s", *words, login=login
            )
            if said:
                return said
        return ""

    def urls(self, survivor: str) -> list[str]:
        running = sorted(self.place.running())
        return [self.place.client_url(name) for name in ([survivor] if survivor else running)]

    # The writer and the watcher

    def begin_writing(self) -> None:
        into = self.place.folder / f"written-{len(self.kept)}.json"
        keys = self.place.state if self.agreed.variant.tls else None
        self.writer = LoadProcess(
            self.place.endpoints(), into, keys=keys, login=self.place.login(), rate=RATE
        )
        self.writer.begin(lambda command: self.place.spawn(command, cwd=ROOT))

    def end_writing(self) -> None:
        seen = self.writer.end()
        self.found.written += seen["acknowledged"]
        for what in ("lost", "not_watched", "watched_twice", "out_of_order"):
            if seen[what]:
                raise Violation(f"{what}: {seen[what][:5]}, {len(seen[what])} in all")
        self.kept[seen["prefix"]] = {f"{seen['prefix']}{key}" for key in seen["keys"]}


def journal_moment(moment: Moment) -> str:
    """The moment as `crash_injection` expects it. A step writes two lines to the journal: when it
    begins and when it is done."""
    begun = 2 * moment.step - 1
    match moment.side:
        case "before":
            return f"stop:after:{begun}"
        case "in":
            return f"stop:after:{begun}+{moment.milliseconds / 1000}"
        case _:
            return f"stop:before:{begun + 1}"
