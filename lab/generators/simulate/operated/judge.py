"""Compares the operator's status and deeds with the simulated world, without asking etcdpilot.

`world/promises.py` judges the quorum and the acknowledged writes.
"""

import re
from datetime import UTC, datetime
from typing import NamedTuple

from etcdpilot.model.plans.events import Done, Started
from etcdpilot.model.steps.restore_steps import SwitchToRestoredCluster
from etcdpilot.model.steps.steps import StartMembers
from lab.generators.simulate import drift
from lab.generators.simulate.health import faults
from lab.generators.simulate.operated import advice_judge
from lab.generators.simulate.world.kubernetes.objects import name_of
from lab.generators.simulate.world.ledger import EVERYTHING
from lab.generators.simulate.world.machine import FATAL_OPTION

# While one of these fails, a member that works cannot be told from one that does not.
SIGNS_OF_LIFE = ("its status", "reading its keys")
HOUR = 3600  # the schedule of the backups
# How old the facts of a status may be. In a round, the lock of a killed one takes 30 s to expire.
AFTER_ROUND, IN_ROUND = 5.0, 45.0
FOR_COMMAND_LINE = re.compile(
    r"cluster file|same command|command again|un this again|raceback|systemctl|journalctl"
    r"|^ *etcdpilot (apply -f \S+$|upgrade|member add|member remove)",
    re.M,
)


class Truth(NamedTuple):
    serves: bool
    is_sound: bool
    working: int


class Judge:
    def __init__(self, owner):
        self.owner, self.world = owner, owner.world
        self.is_invalid = False
        self.store_retried_by = 0  # after an outage of the store
        self.truths = {}  # when each was last seen
        self.spent = set()  # digests that were approved in a round after which the old cluster ran
        self.is_restoring = False  # from the stop of the old members to the start of the new ones
        self.ever_run = set()  # the releases and options that members have had
        self.has_switched = False  # old members were stopped, and no cluster has served since

    def require(self, holds, problem):
        if not holds and problem not in self.world.promises.broken:
            self.world.promises.broken.append(problem)
            self.owner.say(f"{problem} At {self.world.seconds:.0f} s: {self.truths}")

    def see_world(self):
        leader = self.world.leader
        group = [each.id for each in self.world.processes if leader and each.leader is leader]
        working = sum(each in leader.store.voters for each in group)
        serves = bool(leader) and not leader.store.is_full
        has_fault = any(faults(self.owner)) or self.world.kubernetes.has_doomed_volume()
        has_fault = has_fault or drift.cuts_off_clients(self.owner)
        truth = Truth(serves, not has_fault, working)
        self.truths[truth] = self.world.seconds
        self.check_restored_settings()
        return truth

    def check_restored_settings(self):
        """A restore starts all members at once, so it must not try out an edit of the spec."""
        running = {each[1:] for each in self.settings()}
        if self.is_restoring and self.ever_run:
            self.require(running <= self.ever_run, "A restore has applied a pending edit.")
        self.ever_run |= running

    @property
    def is_blind(self):
        probe = self.world.failed_probe
        return probe is not None and probe.name in SIGNS_OF_LIFE

    def backups(self):
        """Return the times of the backups in the store, by the names of their manifests."""
        names = (each.name for each in (self.owner.site.home / "bucket").rglob("*.json"))
        times = (time for name in names for time in re.findall(r"\d{8}T\d{6}Z", name))
        return {datetime.fromisoformat(each).astimezone(UTC).timestamp() for each in times}

    def wishes(self):
        about = self.owner.resource["metadata"]
        return about["generation"], about.get("annotations")

    def before_round(self):
        self.truths.clear()
        self.began, self.first_truth = self.world.seconds, self.see_world()
        self.first_wishes, self.first_backups = self.wishes(), self.backups()
        self.first_status = self.owner.resource.get("status", {})
        self.world.kubernetes.operator_events = ()
        self.first_settings = self.settings()
        self.has_switched &= self.world.leader is None
        self.is_restoring &= self.has_switched

    def settings(self):
        return {
            (
                x.options["name"],
                x.version,
                x.options.get("max-txn-ops"),
                x.options.get(FATAL_OPTION),
            )
            for x in self.world.processes
        }

    def see_step(self, event):
        """Only the switch of a restore may end the quorum, and only while it is approved."""
        promises, owner = self.world.promises, self.owner
        promises.may_stop = isinstance(event.step, SwitchToRestoredCluster)
        if isinstance(event, Done) and isinstance(event.step, StartMembers):
            self.see_world()
            self.is_restoring = False
        self.is_restoring |= promises.may_stop
        if not (promises.may_stop and isinstance(event, Started)) or self.has_switched:
            return
        self.has_switched = True
        if "start" in owner.resource["spec"] and "clusterID" not in owner.status:
            return  # a first start replaces no data
        plan = owner.status["approval"]
        is_asked = plan["asked"] in ("", owner.annotation("request"))
        is_approved = is_asked and owner.annotation("approve") == plan["digest"]
        self.require(is_approved, "A restore runs without an approval.")
        self.require(plan["digest"] not in self.spent, "A failed restore has stayed armed.")
        is_recovery = plan["request"].startswith("recover")
        promises.begin_recovery(dict(owner.data_of_members()) if is_recovery else {})
        if not is_recovery:
            self.world.ledger.consent = EVERYTHING

    def during_round(self):
        self.see_world()
        if self.world.seconds - self.began > IN_ROUND:
            self.compare(IN_ROUND, "In a round")

    def recent(self, age):
        return [truth for truth, seen in self.truths.items() if seen >= self.world.seconds - age]

    def compare(self, age, when):
        truths = self.recent(age)
        said, working = self.owner.conditions, self.owner.status.get("workingVoters")
        possible = {"Unknown", *(str(each.serves) for each in truths)}
        if self.is_blind:  # it may see less than there is, but not more
            possible.add("False")
        self.require(said["Available"] in possible, f"{when}, Available is wrong.")
        may_serve = any(each.serves for each in truths)
        self.require(said["Ready"] != "True" or may_serve, f"{when}, Ready hides an outage.")
        may_be_sound = any(each.is_sound for each in truths)
        self.require(
            said["Degraded"] != "False" or may_be_sound, f"{when}, Degraded hides a fault."
        )
        counts = {each.working for each in truths}
        if self.is_blind:
            counts.update(range(max(counts, default=0)))
        self.require(working in {None, *counts}, f"{when}, workingVoters is wrong.")

    def after_round(self):
        owner, truth = self.owner, self.see_world()
        said, status = owner.conditions, owner.status
        self.compare(AFTER_ROUND, "After a round")
        self.check_metrics()
        if self.is_blind:
            return
        is_steady = list(self.truths) == [truth] and truth.is_sound
        self.require(said["Degraded"] != "Unknown", "After a round, Degraded is unknown.")
        is_fresh = max(self.backups(), default=0) > self.world.now - 2 * HOUR
        self.require(said["BackupReady"] in ("Unknown", str(is_fresh)), "BackupReady is wrong.")
        is_fresh = is_fresh or "backup" not in owner.intended  # none is due
        waits = status.get("approval", {}).get("state") == "Waiting"
        self.require(said["ApprovalNeeded"] == str(waits), "ApprovalNeeded is wrong.")
        texts = [text for each in status.get("problems", ()) for text in each.values()]
        wording = FOR_COMMAND_LINE.search("\n".join((*texts, status.get("nextStep", ""))))
        self.require(not wording, f"The status says: {wording and wording[0]}")
        for objection in self.objections_to_advice(is_steady=is_steady):
            self.require(False, objection)
        if self.wishes() != self.first_wishes or owner.annotation("paused"):
            return  # the next round answers for that
        if self.world.leader and said["Progressing"] == "False":
            self.spent.add(owner.annotation("approve"))
        if is_steady:
            may_wait = said["Progressing"] == "True" or self.world.seconds < self.store_retried_by
            self.require(is_fresh or may_wait, "The backups have stopped.")
            self.require(said["Available"] == "True", "A sound cluster is not available.")
        if is_fresh and all(each.is_sound for each in self.recent(AFTER_ROUND)):
            (reason,) = (x["reason"] for x in status["conditions"] if x["type"] == "Degraded")
            self.require(reason != "Unhealthy", "A sound cluster is called unhealthy.")
        if status["phase"] == "Healthy":
            self.require(self.matches_spec(), "Healthy, but the members differ from the spec.")
            summary = (said["Ready"], said["Reconciling"], said["Stalled"])
            self.require(summary == ("True", "False", "False"), "Healthy, but Helm would wait.")
        if said["Ready"] == "True":
            self.require(self.has_endpoints(), "Ready, but the Service leads to no member.")
        if self.is_invalid:
            self.require(said["Degraded"] == "True", "An invalid spec is not reported.")
            self.require(said["Stalled"] == "True", "Helm would wait for an invalid spec.")
            self.require(
                self.first_backups <= self.backups(), "An invalid spec has let backups be pruned."
            )
            is_left_alone = self.settings() == self.first_settings or owner.annotation("approve")
            if self.first_truth.is_sound and "fault" not in owner.notes:
                self.require(is_left_alone, "An invalid spec has not stopped a change.")

    def has_endpoints(self):
        slices = (x for x in self.world.kubernetes.slices() if name_of(x).endswith("-client"))
        return any(x["conditions"]["ready"] for each in slices for x in each["endpoints"])

    def objections_to_advice(self, *, is_steady):
        owner, status, kubernetes = self.owner, self.owner.status, self.world.kubernetes
        yield from advice_judge.about_events(self.first_status, status, kubernetes.operator_events)
        if owner.conditions["Degraded"] != str("problems" in status):
            yield "Degraded does not follow from the errors."
        truth = self.see_world()
        if truth.is_sound and truth.working >= owner.intended["members"]:
            yield from advice_judge.after_cure(status)
        elif not any(each.is_sound for each in self.recent(AFTER_ROUND)):
            yield from advice_judge.in_outage(status)
        is_done = self.wishes() == self.first_wishes and owner.conditions["Progressing"] == "False"
        if is_steady and is_done and not kubernetes.is_store_down:
            yield from advice_judge.about_requests(owner)

    def check_metrics(self):
        samples = (sample for family in self.owner.metrics.collect() for sample in family.samples)
        values = {
            (x.name.removeprefix("etcdpilot_operator_"), x.labels.get("type")): x.value
            for x in samples
        }
        expected = {("working_voters", None): self.owner.status.get("workingVoters")}
        for kind, said in self.owner.conditions.items():
            expected |= {
                ("condition", kind): said == "True",
                ("condition_unknown", kind): said == "Unknown",
            }
        self.require(
            {key: values.get(key) for key in expected} == expected,
            "The metrics differ from the status.",
        )

    def matches_spec(self):
        spec = self.owner.resource["spec"]
        options = {name: str(value) for name, value in spec["etcd"].get("options", {}).items()}
        wanted = (spec["etcd"]["version"], options.get("max-txn-ops"), options.get(FATAL_OPTION))
        return self.settings() == {(f"etcd-{number}", *wanted) for number in range(spec["members"])}
