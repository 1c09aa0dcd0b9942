"""Runs a sequence in which the copies of the data disagree, or the cluster file has drafts.

    etcd 3.5.37
    members 3
    stop etcd-0
    write
    type backup save
    wipe etcd-1 etcd-2
    type repair --yes
    answer 0

`type` runs etcdpilot, and judges it. `answer N` then types each `repair` that it advises, and of
several histories chooses the Nth. `CopiesRunner.carry_out` has the other lines. Whether the cluster
becomes healthy is not judged.
"""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from base64 import b64decode
from dataclasses import dataclass

from lab.generators.repair_table.traces import deviation
from lab.generators.sequences.ledger import Copies, Ledger
from lab.generators.sequences.machines import machines_of, writes_in
from lab.generators.sequences.places import AUTH, BOOT, WRITER, Place
from lab.generators.sequences.running import APPLY, Run, Runner, Violation
from lab.generators.sequences.sequence import NEXT_RELEASES, Command, ExpectedState, Sequence, Words
from lab.hosts.etcd_binaries import etcd_folder
from lab.support.waits import until

ADVISED_REPAIR = re.compile(r"(?m)^\s+etcdpilot (repair(?: \S+)*)")
MOST_ANSWERS = 4
WRITES = 3  # to each cluster, for each `write`
SNAPSHOT_COUNT = 10
DRAFTED_RETENTION = "77h"
USER_BY_HAND = "billing"
SIDE = "side"  # the key that tells clusters with one ID apart


def is_about_copies(sequence: Sequence) -> bool:
    return any(command.words[0] == "type" for command in sequence.commands)


@dataclass(frozen=True)
class Settings:
    """What `repair` must leave alone, as the running members have it."""

    releases: frozenset[str]
    has_drafted_option: bool
    users: frozenset[str] | None  # None without a quorum


class CopiesRunner(Runner):
    def __init__(self, place: Place, agreed: ExpectedState, found: Run) -> None:
        super().__init__(place, agreed, found)
        self.machines, self.ledger = machines_of(place), Ledger()
        self.names = sorted(agreed.members)
        self.output = ""  # of the last command
        self.has_drafts = False
        self.forced = 0  # members that have begun a cluster of their own

    def live(self, sequence: Sequence) -> None:
        self.place.start(sequence)
        if any(command.words == ("forget-log",) for command in sequence.commands):
            self.place.edit("snapshot-count", str(SNAPSHOT_COUNT))
            self.finish(APPLY, *self.type(APPLY), {})
        self.write()
        for command in sequence.commands:
            self.carry_out(command)

    def carry_out(self, command: Command) -> None:
        machines = self.machines
        self.found.said.append(f"# {command}")
        match command.words:
            case ("type", *words):
                self.type_and_judge(tuple(words))
            case ("answer", choice):
                self.answer(int(choice))
            case ("write",):
                self.write()
            case ("compact",):
                self.compact()
            case ("forget-log",):
                self.forget_log()
            case ("draft", subject):
                self.draft(subject)
            case ("user-by-hand",):
                assert self.etcdctl("user", "add", f"{USER_BY_HAND}:example"), "no user was added"
            case ("force", name):
                self.force(name)
            case ("lock-out", name):
                self.lock_out(name)
            case ("stop", *names):
                machines.stop(names)
            case ("lose", *names):
                machines.lose(names)
            case (fault, *names):
                happen = {
                    "image": machines.save_image,
                    "roll-back": machines.roll_back,
                    "start": machines.start,
                    "wipe": machines.wipe,
                    "unlink": machines.unlink,
                    "return": machines.bring_back,
                    "hide": machines.hide,
                }[fault]
                for name in names:
                    happen(name)
                if fault in ("start", "return") and 2 * len(names) > len(self.names):
                    until(lambda: all(map(self.read, names)), BOOT)

    # etcdpilot

    def type_and_judge(self, words: Words) -> None:
        if words[0] in ("restore", "recover"):
            words = (*words, *self.place.confirmed)
        before, settings = self.copies(), words[0] == "repair" and self.settings()
        self.output = self.repair(words) if settings else self.type(words)[1]
        harm = self.ledger.harm(words, before, self.copies())
        if settings:
            harm = harm or self.harm_beside_the_cure(settings, self.settings())
        else:
            self.has_drafts &= words[0] == "backup"
        if harm:
            raise Violation(f"Without consent, `{' '.join(words)}` {harm}.\n{self.output[-1500:]}")

    def repair(self, words: Words) -> str:
        """Compare each move with the model of the table. Return the output, with its advice."""
        output = self.type(words if "json" in words else (*words, "-o", "json"))[1]
        start = re.search(r"(?m)^\{", output)
        if start is None:
            raise Violation(f"`repair` has printed no JSON.\n{output[-1500:]}")
        report = json.JSONDecoder().raw_decode(output, start.start())[0]
        for why in filter(None, map(deviation, report.get("moves", ()))):
            raise Violation(f"`repair` deviates from its model: {why}.\n{output[: start.start()]}")
        error = report.get("error") or {}
        return "\n".join((output[: start.start()], error.get("what", ""), error.get("remedy", "")))

    def harm_beside_the_cure(self, before: Settings, after: Settings) -> str:
        are_known = before.users is not None and after.users is not None
        if are_known and before.users - after.users:
            return f"has taken the access of {sorted(before.users - after.users)} away"
        if not self.has_drafts:
            return ""
        if after.releases - before.releases - {self.agreed.release}:
            return "has applied an edit of the release"
        if after.has_drafted_option and not before.has_drafted_option:
            return "has applied an edit of an option"
        if are_known and after.users - before.users:
            return "has applied an edit of the users"
        return ""

    def answer(self, choice: int) -> None:
        for _ in range(MOST_ANSWERS):
            offered = [tuple(each.split()) for each in ADVISED_REPAIR.findall(self.output)]
            offered = [words for words in offered if "HOST" not in words]
            if not offered or set(offered[0]) <= {"repair", "--yes", "-o", "json"}:
                return  # no option answers it
            histories = [words for words in offered if "--member" in words]
            words = histories[choice % len(histories)] if offered[0] in histories else offered[0]
            name = self.names[choice % len(self.names)]
            words = tuple(name if word == "NAME" else word for word in words)
            self.type_and_judge(words if "--yes" in words else (*words, "--yes"))

    def draft(self, subject: str) -> None:
        """Edit the cluster file, and apply nothing."""
        place, release = self.place, self.agreed.release
        self.has_drafts = True
        if subject == "release":
            place.file.write_text(
                place.file.read_text().replace(release, NEXT_RELEASES[release][0])
            )
        elif subject == "option":
            place.edit("auto-compaction-retention", DRAFTED_RETENTION)
        elif AUTH in place.file.read_text():
            place.add_user("drafted")
        else:
            place.file.write_text(place.file.read_text() + AUTH)

    # Clients

    def ask(self, name: str, *words: str) -> str:
        """Return the answer of one member. A hidden one is asked on its own host, without TLS."""
        patience = "5s" if self.place.login() else "1s"  # checking a password takes time
        words = ("--endpoints", self.place.client_url(name), "--command-timeout", patience, *words)
        if name in self.machines.hidden:
            return self.machines.shell(name, f"etcdctl {' '.join(words)} 2>/dev/null; true")
        password = self.place.password_file(WRITER)  # also if only a draft has enabled auth
        has_login = password.exists() and not self.agreed.variant.tls
        login = f"{WRITER}:{password.read_text().strip()}" if has_login else ""
        return self.place.etcdctl(self.agreed, "--dial-timeout", patience, *words, login=login)

    def read(self, name: str) -> dict[str, int]:
        """Return the header of a linearizable read; empty without a quorum."""
        header: dict[str, int] = json.loads(self.ask(name, "get", "any", "-w", "json") or "{}").get(
            "header", {}
        )
        return header

    def clusters(self) -> dict[int, list[str]]:
        """List the serving members of each cluster. The sides of a split get different IDs."""
        clusters = dict[int, list[str]]()
        for name in sorted(self.place.running()):
            if header := self.read(name):
                clusters.setdefault(header["cluster_id"] + self.side_of(name), []).append(name)
        return clusters

    def side_of(self, name: str) -> int:
        """Return the number that `force` gave to the history of this member, or 0."""
        if not self.forced:
            return 0
        answer = until(lambda: self.ask(name, "get", SIDE, "--consistency=s", "-w", "json"), BOOT)
        pairs = json.loads(answer).get("kvs")
        return int(b64decode(pairs[0]["value"])) if pairs else 0

    def force(self, name: str) -> None:
        """Make a cluster of its own of this stopped member. It keeps the cluster ID."""
        # Another side would tell it that it was removed, and it would exit.
        resumes = [self.place.suspend(other) for other in self.place.running()]
        self.machines.force(name)
        self.forced += 1
        until(lambda: self.ask(name, "put", SIDE, str(self.forced)), BOOT)
        for resume in resumes:
            resume()

    def lock_out(self, name: str) -> None:
        """Change the password of root in the cluster of this member. It must have no TLS."""
        etcdctl = etcd_folder() / self.agreed.release / "etcdctl"
        access = (f"--endpoints={self.place.client_url(name)}", f"--user={self.place.login()}")
        change = shlex.join(
            (str(etcdctl), *access, "user", "passwd", "root", "--interactive=false")
        )
        code, output = self.place.run(["/bin/sh", "-c", f"echo other | {change}"], BOOT)
        assert code == 0, output

    def write(self) -> None:
        """Write to each cluster, and wait until the database of each serving member has it."""
        for names in until(self.clusters, BOOT).values():
            for _ in range(WRITES):
                self.found.written += 1
                value = f"acknowledged-{self.found.written}-write"
                assert self.ask(names[0], "put", f"/orders/{self.found.written}", value), "no write"
                self.ledger.owed.add(value)
            for name in names:
                until(lambda name=name, value=value: value in self.machines.writes(name), BOOT)

    def compact(self) -> None:
        for name, *_ in self.clusters().values():
            for _ in range(2 * WRITES):  # beyond the revision of every other copy
                self.ask(name, "put", "beat", "x")
            revision = str(self.read(name)["revision"])
            assert self.ask(name, "compact", "--physical", revision), "no compaction"

    def forget_log(self) -> None:
        """After a restart, a leader has only the entries since its last snapshot in memory."""
        for names in self.clusters().values():
            for _ in range(2 * SNAPSHOT_COUNT + 2 * WRITES):
                self.ask(names[0], "put", "beat", "x")
            self.machines.stop(names)
            self.carry_out(Command(("start", *names)))

    # The truth

    def copies(self) -> Copies:
        machines = self.machines
        writes = {name: machines.writes(name) for name in self.names}
        away = machines.lost.keys() | machines.hidden
        backups = (
            subprocess.check_output(["/bin/sh", "-c", writes_in(str(path))], text=True)
            for path in sorted(self.place.state.glob("backups/*/*.db"))
        )
        values = ("get", "/orders/", "--prefix", "--print-value-only")
        served = {}
        for cluster, names in self.clusters().items():
            answer = until(lambda name=names[0]: self.ask(name, *values), BOOT)
            served[cluster] = frozenset(answer.split())
            for name in names:  # its files may be deleted
                writes[name] |= served[cluster]
        return Copies(
            {name: own for name, own in writes.items() if name not in away},
            {name: own for name, own in writes.items() if name in away},
            tuple(frozenset(each.split()) for each in backups),
            served,
        )

    def settings(self) -> Settings:
        running = sorted(self.place.running() - self.machines.hidden)
        statuses = (self.ask(name, "endpoint", "status", "-w", "json") for name in running)
        serving = next(filter(self.read, running), "")  # `user list` has no time limit
        users = serving and self.ask(serving, "user", "list", "-w", "json")
        return Settings(
            frozenset(json.loads(each)[0]["Status"]["version"] for each in statuses if each),
            any(DRAFTED_RETENTION in self.machines.settings(name) for name in running),
            frozenset(json.loads(users).get("users", ())) if users else None,
        )


def has_releases(sequence: Sequence) -> bool:
    """Tell whether this machine has the release that a draft names."""
    is_drafted = any(command.words == ("draft", "release") for command in sequence.commands)
    return not is_drafted or (etcd_folder() / NEXT_RELEASES[sequence.release][0]).exists()
