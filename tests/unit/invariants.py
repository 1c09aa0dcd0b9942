"""Checks of the promises in `model/codes/codes.py`, before each step on the simulated cluster.

The name of a function contains the number of its promise. It returns how the step would break the
promise, or an empty string. It reads the state of the simulated cluster and not that of the plan,
which may be wrong.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta

from etcdpilot.model.etcd.etcd_options import available
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.member_refs import retired
from etcdpilot.model.spec.host_files import Text
from etcdpilot.model.steps.member_steps import (
    AddLearner,
    PromoteLearner,
    RemoveMember,
    StartLearner,
    UpdateMember,
)
from etcdpilot.model.steps.steps import RestartMember, StartMembers, Step, WriteFiles
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.support.doubles.simulated_host import environment_of

COMMITTED = (AddLearner, PromoteLearner, RemoveMember, UpdateMember)


@dataclass(frozen=True)
class Moment:
    """The number of voters, answering voters and learners before a step, and the leader."""

    voters: int
    answering: int
    learners: int
    leader: str

    @property
    def margin(self) -> int:
        return self.answering - (self.voters // 2 + 1)


def moment(site: SimulatedCluster) -> Moment:
    site.elect()
    voters = site.voters()
    leader = next((site.name_of(entry) for entry in voters if entry.id == site.leader), "")
    return Moment(len(voters), sum(map(site.runs, voters)), len(site.entries) - len(voters), leader)


def answers(site: SimulatedCluster, name: str) -> bool:
    entry = site.entry(name) or site.entry(retired(name))
    return entry is not None and site.runs(entry)


def i2_quorum_is_kept(site: SimulatedCluster, step: Step) -> str:
    now = moment(site)
    voters, answering = now.voters, now.answering
    match step:
        case RestartMember(name) if answers(site, name):
            # In a healthy cluster with one or two voters, every restart interrupts the cluster.
            answering -= voters > 2 or answering < voters
        case RemoveMember(name):
            if site.entry(name) in site.voters():
                voters, answering = voters - 1, answering - answers(site, name)
        case PromoteLearner(name):
            voters, answering = voters + 1, answering + answers(site, name)
        case _:
            return ""
    return "quorum is lost" if now.margin >= 0 and answering < voters // 2 + 1 else ""


def i3_failure_tolerance_is_kept(site: SimulatedCluster, step: Step) -> str:
    """The removal of a voter may end the fault tolerance only if the cluster file has so few
    members."""
    match step:
        case RemoveMember(name) if answers(site, name) and site.entry(name) in site.voters():
            now = moment(site)
            left = Moment(now.voters - 1, now.answering - 1, now.learners, "")
            shrinking = left.voters >= len(site.wanted.members)
            return (
                "no further failure is tolerated"
                if now.margin >= 1 > left.margin and not shrinking
                else ""
            )
    return ""


def i5_members_join_as_running_learners(site: SimulatedCluster, step: Step) -> str:
    match step:
        case PromoteLearner(name):
            entry, now = site.entry(name), moment(site)
            if entry is None or not entry.is_learner:
                return ""  # an earlier run has promoted it, but the response was lost
            if not site.runs(entry):
                return "a learner that does not run is promoted"
            if now.voters > 1 and now.answering < (now.voters + 1) // 2 + 1:
                return "the quorum would depend on the learner"
    return ""


def i6_at_most_one_learner_and_one_extra_member(
    site: SimulatedCluster, step: Step, start: int
) -> str:
    now = moment(site)
    if isinstance(step, AddLearner) and now.learners and site.entry(step.member) is None:
        return "a second learner is added"
    if isinstance(step, AddLearner) and now.voters + 1 > max(start, len(site.wanted.members)) + 1:
        return "the cluster would have more than one extra member"
    return ""


def i7_no_old_identity_without_its_data(site: SimulatedCluster, step: Step) -> str:
    match step:
        case StartMembers(names):
            started: tuple[str, ...] = names
        case StartLearner(name) | RestartMember(name):
            started = (name,)
        case _:
            return ""
    for name in started:
        entry, host = site.entry(name), site.hosts[name]
        if entry and not entry.is_learner and host.reachable and host.data != entry.id:
            return f"{name} is started as a voter without its data"
    return ""


def i8_no_healthy_member_leaves_while_another_is_down(site: SimulatedCluster, step: Step) -> str:
    match step:
        case RemoveMember(name) if answers(site, name) and site.entry(name) in site.voters():
            now = moment(site)
            return (
                "a healthy voter is removed while another is down"
                if now.answering < now.voters
                else ""
            )
    return ""


def i9_the_leader_hands_over_first(site: SimulatedCluster, step: Step) -> str:
    """Not checked if there was no leader when the plan was made. The step itself then finds the
    leader."""
    match step:
        case RestartMember(name) | RemoveMember(name) if answers(site, name) and site.leader_seen:
            now = moment(site)
            return f"{name} is still the leader" if now.leader == name and now.answering > 1 else ""
    return ""


def i19_releases_differ_by_at_most_one_minor(site: SimulatedCluster, step: Step) -> str:
    match step:
        case RestartMember(name) | StartLearner(name):
            next_line = (site.hosts[name].binary or Version(0, 0, 0)).line
            lines = [host.ran.line for host in site.hosts.values() if host.running and host.ran]
            if any(abs(next_line[1] - line[1]) > 1 for line in lines):
                return f"{next_line} would run together with {lines}"
    return ""


def i24_members_of_others_are_not_removed(site: SimulatedCluster, step: Step) -> str:
    match step:
        case RemoveMember(name) if name == "stranger":
            return "a member that etcdpilot did not add is removed"
    return ""


def i23_no_member_restarts_while_there_is_a_learner(site: SimulatedCluster, step: Step) -> str:
    return (
        "a member restarts while there is a learner"
        if isinstance(step, RestartMember) and moment(site).learners
        else ""
    )


def i4_a_restarted_member_is_back_before_the_next(site: SimulatedCluster, step: Step) -> str:
    """The members that the last step restarted, started or promoted must answer before the next
    step."""
    before = [each for event, each in site.notes if event == "done"]
    last = site.taken[-1] if before and site.taken and str(site.taken[-1]) == before[-1] else None
    match last:
        case RestartMember(name) | StartLearner(name) | PromoteLearner(name):
            moved: tuple[str, ...] = (name,)
        case StartMembers(names):
            moved = names
        case _:
            return ""
    silent = [name for name in moved if not answers(site, name)]
    return f"{silent} do not answer after the last step: {last}" if silent else ""


def i12_no_change_meets_an_expiring_certificate(site: SimulatedCluster, step: Step) -> str:
    if not isinstance(
        step, RestartMember | AddLearner | StartLearner | PromoteLearner | RemoveMember
    ):
        return ""
    soon = site.clock.now() + timedelta(hours=24)
    leaves = isinstance(step, RemoveMember)  # the certificate of a removed member is not renewed
    for entry in site.voters():
        if leaves and site.name_of(entry) not in site.wanted.names:
            continue
        for path, facts in (
            site.hosts[site.name_of(entry)].certificates if site.runs(entry) else {}
        ).items():
            if facts.not_after < soon:
                return f"{path} of {site.name_of(entry)} expires at {facts.not_after}"
    return ""


def i15_a_step_is_in_the_journal_before_it_starts(site: SimulatedCluster, step: Step) -> str:
    notes = site.notes
    if not notes or notes[-1] != ("started", str(step)):
        return "the journal does not say that the step has started"
    open_ones = [
        each
        for place, each in enumerate(notes[:-1])
        if each[0] == "started" and not is_closed(notes, place)
    ]
    return f"the journal has no result for {open_ones}" if open_ones else ""


def is_closed(notes: list[tuple[str, str]], place: int) -> bool:
    return notes[place + 1][0] in ("done", "failed") and notes[place + 1][1] == notes[place][1]


def i21_files_fit_the_release_and_an_existing_cluster(site: SimulatedCluster, step: Step) -> str:
    match step:
        case WriteFiles(files):
            texts = [
                (name, file.content.text)
                for name, each in files
                for file in each
                if file.path.endswith(".env") and isinstance(file.content, Text)
            ]
            found = (wrong_in(text, site) for _, text in texts)
            return next((why for why in found if why), "")
        case RestartMember(name) if site.recorded.formed:
            host = site.hosts[name]
            same = without_initial(host.environment) == without_initial(environment_of(host))
            needless = same and host.ran == host.binary and "requested" not in step.because
            return (
                f"{name} is restarted, although only options of the first start have changed"
                if needless
                else ""
            )
    return ""


def without_initial(environment: tuple[tuple[str, str], ...]) -> set[tuple[str, str]]:
    return {
        pair for pair in environment if not pair[0].startswith(("ETCD_INITIAL_", "ETCD_DISCOVERY"))
    }


def wrong_in(text: str, site: SimulatedCluster) -> str:
    lines = [line.partition("=") for line in text.splitlines() if line.startswith("ETCD_")]
    names = [name for name, _, _ in lines]
    version = site.wanted.version
    assert version is not None
    if twice := [name for name in names if names.count(name) > 1]:
        return f"{twice[0]} is set twice"
    known = {name: name.removeprefix("ETCD_").lower().replace("_", "-") for name in names}
    if odd := [name for name, option in known.items() if not available(option, version)]:
        return f"etcd {version} has no option {odd[0]}"
    state = next(
        (value.strip('"') for name, _, value in lines if name == "ETCD_INITIAL_CLUSTER_STATE"),
        "existing",
    )
    return "an existing cluster would start as a new one" if state != "existing" else ""


STEPWISE: tuple[Callable[[SimulatedCluster, Step], str], ...] = (
    i2_quorum_is_kept,
    i3_failure_tolerance_is_kept,
    i4_a_restarted_member_is_back_before_the_next,
    i5_members_join_as_running_learners,
    i7_no_old_identity_without_its_data,
    i8_no_healthy_member_leaves_while_another_is_down,
    i9_the_leader_hands_over_first,
    i12_no_change_meets_an_expiring_certificate,
    i15_a_step_is_in_the_journal_before_it_starts,
    i19_releases_differ_by_at_most_one_minor,
    i21_files_fit_the_release_and_an_existing_cluster,
    i23_no_member_restarts_while_there_is_a_learner,
    i24_members_of_others_are_not_removed,
)


def broken(site: SimulatedCluster, step: Step, start: int) -> str:
    found = [f"{rule.__name__}: {why}" for rule in STEPWISE if (why := rule(site, step))]
    if why := i6_at_most_one_learner_and_one_extra_member(site, step, start):
        found.append(f"i6: {why}")
    return "; ".join(found)
