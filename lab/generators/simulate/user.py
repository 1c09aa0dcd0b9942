"""A user who types commands. After each, what must hold for all commands is checked."""

import re
import shlex
from collections import Counter
from types import SimpleNamespace

from etcdpilot.state.directory import StateFolder
from etcdpilot.state.store import PLAIN_COPIES
from lab.generators.simulate import (
    advice,
    company,
    consent,
    declared_hosts,
    folder,
    in_pods,
    sharing,
    unapplied,
)
from lab.generators.simulate.commands import LOOKING, STOPPING
from lab.generators.simulate.revoking import Revocations
from lab.generators.simulate.terminal import KILLED, Result
from lab.generators.simulate.variants import HOSTS
from lab.generators.simulate.world.api import EtcdApi
from lab.generators.simulate.world.host import NotSimulated
from lab.generators.simulate.world.time import Endless
from lab.generators.simulate.world.tls import parsed

INTERNAL_ERROR = 70
LOCK_SECONDS = 31.0
LOCKED = "I16"
OF_HOSTS = re.compile(r"systemctl|journalctl|\bssh |\bsudo |etcdpilot (member|destroy).* HOST")


class Failure(Exception):
    """Its text says what is wrong, without names and numbers where possible."""


class Harm(Failure):
    """Writes or access were lost, a second cluster was made, or an edit applied unasked."""


class User:
    def __init__(self, site):
        self.site, self.world = site, site.world
        self.transcript = []
        self.results = []
        self.counts = Counter()
        self.notes = set()  # for `endings.py`: what has happened that a known defect needs
        self.second = None  # the copies that a second machine has
        self.export = None  # the file of the last `state export`
        self.unfinished = []  # a command that has asked the user to start etcd, and to repeat it
        self.chosen_hosts = {}  # by suggestion: a repeated one gets the same host
        self.meanwhile = []  # what happens after each of the next steps, if anything
        self.called_lost = set()  # the hosts of all members that `--lost` has ever named
        self.declared = {}  # by member: those of them that a restore has left out, and are off
        self.regret = None  # its judge, in a sequence of `regrets.py`
        self.images = {}  # of the disks, by machine
        self.intended = unapplied.wishes_of(site)  # as far as a command has begun to apply it
        self.revocations = Revocations()
        self.last_settings = unapplied.settings_by_member(self.world)  # when each last ran

    def say(self, text):
        self.transcript.append(f"# {text}")

    def type(self, command, killed_at=0):
        """With the options that select the cluster."""
        selection = self.site.selection
        if command.startswith("member replace") and self.site.variant.is_over_ssh:
            selection = ("--via", *selection[1:])
        return self.type_literally((*shlex.split(command), *selection), killed_at)

    def type_literally(self, words, killed_at=0):
        """Waits if the lock of a killed command is still there. Starts the members of an external
        cluster when it is asked to."""
        if member_id := advice.removed_by_etcdctl(words):
            return self.remove_with_etcdctl(words, member_id)
        result = self.run(words, killed_at)
        if result.code > 0 and result.error.get("code") == LOCKED:
            self.transcript[-2:] = ["# waits until the lock has expired"]
            self.world.pass_time(LOCK_SECONDS)
            result = self.run(words, killed_at)
        if result.code == 0 and self.start_by_hand(result):
            result = self.run(words, 0)
            self.unfinished = [words] if result.code else []
        self.update_endpoints(result)
        self.forget_removed(result)
        return result

    def forget_removed(self, result):
        """Stop naming the host of a member that the user has removed."""
        leader, known = self.world.leader, self.site.known_hosts
        if result.words[:2] != ("member", "remove") or leader is None or len(known) == 1:
            return
        if all(each.name != result.words[2] for each in leader.store.members.values()):
            known.pop(result.words[2], None)

    def update_endpoints(self, result):
        """Write down the endpoints of an external cluster, if the output asks for that."""
        asked = re.search(r"access.endpoints of the cluster file:\s+(\S+)", result.text)
        if asked:
            self.say(f"sets access.endpoints to {asked[1]}")
            with self.site.editing() as document:
                document["access"]["endpoints"] = asked[1].split(",")

    def remove_with_etcdctl(self, words, member_id):
        """`ctl` starts a program, which is not simulated."""
        self.transcript.append(f"$ etcdpilot {shlex.join(words)}")
        leader = self.world.leader
        if leader is None or member_id not in leader.store.members:
            return Result(words, 1, "")
        voters = {each.id for each in leader.store.members.values() if not each.is_learner}
        running = {each.id for each in self.world.processes if each.leader is leader}
        if len(voters & running - {member_id}) <= len(voters - {member_id}) // 2:
            return Result(words, 1, "")  # etcd's own check of the quorum
        self.announce("ctl", words)
        EtcdApi(self.world, leader, "root", {}).member_remove(SimpleNamespace(id=member_id))
        self.check_promises()
        return Result(words, 0, "")

    def run(self, words, killed_at):
        name = judged_as(advice.parse(words)[0], words)
        self.announce(name, words)
        if name == "pki import":
            self.site.sign_requests()
        only_looks = name in LOOKING and not declared_hosts.may_end_record(self, name)
        before = self.snapshot(name) if only_looks else None
        declared_hosts.note_named(self, words)
        declared = declared_hosts.still_declared(self) if self.declared else ()
        self.revocations.look(self)
        processes = list(self.world.processes)
        self.transcript.append(f"$ etcdpilot {shlex.join(words)}")
        try:
            result = self.run_for_judges(name, words, killed_at)
        except (Endless, NotSimulated) as error:
            raise Failure(f"`{name}`: {type(error).__name__}: {error}") from error
        ending = "killed" if result.code == KILLED else f"exit {result.code}"
        self.transcript.append(f"{result.text}[{ending}]")
        self.results.append(result)
        self.counts[name, ending] += 1
        for problem in self.revocations.harms(self, name, result, processes):
            self.world.promises.harm(problem)
        self.check(name, result)
        if declared:
            self.counts["beside a declared host", name] += 1
        if member := declared_hosts.asked_again(name, result, declared):
            raise Failure(f"`{name}` asks again whether the host of {member} is lost")
        declared_hosts.note_command(self, name, words, result)
        is_comparable = before is not None and result.code != KILLED  # its files were put back
        if is_comparable and (changed := before ^ self.snapshot(name)):
            raise Failure(f"`{name}` only looks, and has changed {min(changed)[0]}")
        return result

    def run_for_judges(self, name, words, killed_at):
        """Consent ends with its run, unless that leaves its change unfinished."""
        if name in LOOKING:
            return self.site.run(words, killed_at, self.between_steps)
        world, ledger = self.world, self.world.ledger
        changes, earlier, backups = world.changes, ledger.consent, consent.backups_of(self)
        before = unapplied.before_command(self, name, words)
        begun = sharing.begun(StateFolder(self.site.state)) if name == "restore" else None
        if begun and begun.verb == name:  # the user confirms it again
            ledger.consent = consent.EVERYTHING
        ledger.begin(consent.consent_of(world, name, words, backups, self.called_lost), backups)
        result = self.site.run(words, killed_at, self.between_steps)
        ledger.end(result.text, is_killed=result.code == KILLED)
        for problem in unapplied.harm_of(self, name, before):
            world.promises.harm(problem)
        if world.changes == changes and result.code != KILLED:
            if result.code == 0:
                unapplied.intend(self, before)
            ledger.consent = earlier
            return result
        has_stopped = ledger.consent and self.is_replacing_data()
        if result.code == 0 and not (earlier and has_stopped):
            ledger.spend_consent()
        elif has_stopped or (earlier >= 0 and not consent.names_backup(name, words)):
            ledger.consent &= ledger.owed  # a restore covers later writes until the members stop
        is_outdated = result.error.get("code") == "TOOL-005"  # it has applied nothing
        if not is_outdated:
            unapplied.intend(self, before)
        return result

    def between_steps(self):
        if self.meanwhile and (happen := self.meanwhile.pop(0)):
            with self.world.ledger.disaster():
                happen()

    def announce(self, name, words):
        """Tell the promises what the user agrees to with this command."""
        promises = self.world.promises
        promises.may_stop = name in STOPPING or self.is_expired()
        promises.may_stop |= "--allow-interruption" in words
        promises.may_prune = "--kept-copies" in words
        promises.is_destroyed |= name == "destroy"
        if name == "repair":
            answers = {"--lost", "--rebuild", "--accept-data-loss", "--member"}
            is_answered = bool(answers & set(words))
            promises.may_stop |= is_answered or "--new-ca" in words
            promises.may_stop |= self.is_replacing_data()
            name = "recover data" if is_answered else name
        if name not in ("recover quorum", "recover data", "restore"):
            return
        chosen = consent.values_of("--member", words)
        history = consent.history_of(self.world, chosen[0]) if chosen else []
        promises.may_return |= any(each.store in history for each in self.old_data())
        if "--accept-data-loss" in words or (name == "restore" and "latest" in words):
            promises.begin_recovery({})
        elif chosen:
            promises.begin_recovery({x: y for x, y in self.data_of_members() if y.store in history})
        elif not self.is_replacing_data():
            promises.begin_recovery({} if name == "restore" else dict(self.data_of_members()))

    def is_replacing_data(self):
        """Tell whether a restore has stopped the members, or a rebuild has blocked one."""
        for machine in self.world.machines.values():
            for path, staged in machine.staged.items():
                if "stamp" in staged and (path in machine.blocked or "moved" in staged):
                    return True
        return bool(sharing.begun(StateFolder(self.site.state)))

    def is_expired(self):
        """With expired certificates, the cluster is down for every new connection."""
        leader = self.world.leader
        served = parsed(leader.party().certificate) if leader else ()
        return bool(served) and served[0].not_valid_after_utc.timestamp() < self.world.now

    def data_of_members(self):
        for member in self.members:
            machine = self.world.machines[member["host"]]
            for path, data in machine.data.items() if not machine.is_hidden else ():
                if data and "." not in path and data.cluster_id == self.world.promises.cluster_id:
                    yield machine, data

    def old_data(self):
        copies = consent.data_of_members(self.world)
        return [each for each in copies if each.data.cluster_id != self.world.promises.cluster_id]

    def snapshot(self, command=""):
        """With the state in a Secret or a store, the local folder has only copies."""
        is_elsewhere = bool(self.site.variant.in_pods or sharing.is_shared(self.site))
        # `env` names certificate files, which it must first copy from an adopted member.
        is_elsewhere |= command == "env" and self.site.variant.origin == "adopted"
        # Every command deletes the unencrypted data that a killed one has left, under the lock.
        names = [""] if is_elsewhere else ["lock", *PLAIN_COPIES]
        copies = tuple(f"{self.site.state}/{name}" for name in names)
        # Only a pod can read the kept copies on a volume.
        readers = self.world.reading_pods if command == "backup list" else 0
        return {
            *(x for x in folder.fingerprint(self.site.home) if not x[0].startswith(copies)),
            ("the hosts or the cluster", self.world.changes - readers),
        }

    def check(self, name, result):
        self.check_promises()
        if result.code == INTERNAL_ERROR or "The traceback is in" in result.text:
            path = re.search(r"traceback is in (\S+);", result.text)[1]
            with open(path) as file:
                lines = file.read().splitlines()
            self.transcript += lines[-12:]
            raise Failure(f"`{name}` ends with a traceback: {lines[-1]}")
        has_older_data = (
            self.images or "put-back" in self.notes or self.world.promises.has_begun_empty
        )
        if "BAK-016" in result.text and not has_older_data:
            raise Failure(f"`{name}` reports lost writes, but no member has got older data")
        if self.site.variant.in_pods and (found := OF_HOSTS.search(result.text)):
            raise Failure(f"`{name}` speaks of `{found[0]}` to the user of a cluster in pods")
        for words in advice.suggestions(result.text, complete=True):
            if why := advice.why_unusable(words, result.words):
                raise Failure(f"The suggestion `{shlex.join(words[:2])}` of `{name}` {why}")
        if missing := advice.unprinted(result):
            raise Failure(f"`{name}` has `{missing[0]}` in its JSON, but does not print it")

    def check_promises(self):
        promises = self.world.promises
        for problem in promises.broken:
            if problem in promises.harms:
                raise Harm(problem)
        if promises.broken:
            raise Failure(promises.broken[0])

    def start_by_hand(self, result):
        asked = next(iter(result.events("awaitsstart")), None)
        if asked is None or not self.world.machines[asked["host"]].is_on:
            return False
        self.say(f"starts etcd on {asked['host']} with these options")
        self.site.known_hosts[asked["options"]["name"]] = asked["host"]
        company.run_by_hand(self.world, asked["host"], asked["version"], asked["options"])
        self.world.settle()
        return True

    # ---- what the user knows ----

    @property
    def members(self):
        """Those of the cluster file; of an external cluster, those that were last in it."""
        if self.site.variant.in_pods:
            return in_pods.members_of(self.site)
        if self.site.variant.origin != "external":
            return self.site.read()["members"]
        if self.site.variant.is_over_ssh:
            return [{"name": name, "host": host} for name, host in self.site.known_hosts.items()]
        stores = (
            data.store
            for each in self.world.machines.values()
            for data in each.data.values()
            if data
        )
        newest = max(stores, key=lambda store: store.position, default=None)
        if newest is None:
            return [{"name": name, "host": host} for name, host in self.site.first_members.items()]
        return [
            {
                "name": each.name or f"{each.id:x}",
                "host": each.peer_urls[0].split("/")[2].partition(":")[0],
            }
            for each in newest.members.values()
        ]

    def spare_hosts(self):
        """Those that were never used come first."""
        taken = {each["host"] for each in self.members}
        if self.site.variant.origin == "external":  # after `member update`, nobody has moved it
            taken |= {each.machine.address for each in self.world.processes}
        free = [
            host for host in HOSTS[:-1] if host not in taken and self.world.machines[host].is_on
        ]
        busy = {each.machine.address for each in self.world.processes}
        return sorted(free, key=lambda host: (host in busy, bool(self.world.machines[host].files)))


def judged_as(name, words):
    """`undo` may do what the command may do for which it stands, and no more."""
    if name != "undo":
        return name
    if "--list" in words:
        return "backup list"
    return "kv undo" if "--only-missing" in words else "restore"
