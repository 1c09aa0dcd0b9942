"""Builds what a repair sees of the members m1, m2 and m3. Their hosts exist only in memory."""

from copy import replace
from dataclasses import dataclass

from etcdpilot.diagnosing.cluster_state import quorum_of
from etcdpilot.diagnosing.member_views import member_views
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.model.advice import Placeholder, Remedy
from etcdpilot.model.edits import EditTarget
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.next_step import ManualTask, Question, Repair
from etcdpilot.model.repair_picture import (
    Data,
    HostState,
    MemberPicture,
    Move,
    Picture,
    Seat,
    ServiceState,
)
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.spec.managers import PLAIN
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.repair.repair_interface import Attempts
from tests.unit.data_copies import data_copy
from tests.unit.doctor_evidence import cluster_evidence, entry
from tests.unit.start_evidence import BAD_WAL, EMPTY, seen

DAMAGED = {"damage": BAD_WAL}
WIPED = EMPTY | {"logged": 0}
M2 = EditTarget("m2", "h2", "etcd.service")


@dataclass
class Host:
    """Lists the same `files` in each folder, and answers each script with `output`."""

    name: str
    files: tuple[str, ...] = ()
    output: bytes = b""
    is_remote = True
    login = None

    def expect(self, paths):
        pass

    def read(self, path):
        raise FileNotFoundError(path)

    def names(self, folder):
        return frozenset(self.files)

    async def run(self, *arguments, **options):
        return self.output


def installed(number, manager=PLAIN, options=(), **host):
    start = seen(number).location
    options = {**start.options, "name": start.name, "data-dir": start.data, **dict(options)}
    machine = Host(start.host, **host)
    return InstalledMember(start.where, options, manager, LogSource("etcd"), machine)


def three(manager=PLAIN, **changes):
    return tuple(installed(number, manager, **changes) for number in (1, 2, 3))


def removed(start):
    """Return a working cluster whose member list lacks m2."""
    evidence = cluster_evidence(starts=(start,))
    entries = replace(evidence.entries, value=(entry(1), entry(3)))
    return replace(evidence, members=evidence.members[::2], entries=entries)


def copy_of(number, fate, cluster_id="c1", **changes):
    return data_copy(f"m{number}", cluster_id, place=seen(number).location, fate=fate, **changes)


def fault(rule="CLU-004", *advice, where="m2", **changes):
    return replace(Finding(rule, Severity.ERROR, where, rule).with_fix(Fix(*advice)), **changes)


def diagnosed(evidence, *findings, inputs=None):
    """Return a diagnosis with exactly these findings."""
    members = member_views(evidence, inputs)
    return Diagnosis(evidence, quorum_of(evidence), findings, inputs=inputs, members=members)


def cluster_of(evidence, **changes):
    return replace(Cluster.at(ClientConfig((), installed=evidence.installed)), **changes)


def after(cure, *edits, name="m2"):
    """Return the attempts of a run that has made this move beside a quorum."""
    repair = Repair(fault(), Remedy(), edits=edits, move=Move(cure, (name,)))
    return Attempts([(None, frozenset(), repair)], [repair.move])


def pictured(name, text):
    """Read "DOWN SOUND". Further words name a host that is not UP, or a seat but VOTER."""
    service, data, *others = text.split()
    member = MemberPicture(name, HostState.UP, ServiceState[service], Data[data], Seat.VOTER)
    for word in others:
        if word in Seat.__members__:
            member = member._replace(seat=Seat[word])
        else:
            member = member._replace(host=HostState[word])
    return member


def picture(m1="WORKS SOUND", m2="WORKS SOUND", m3="WORKS SOUND", **changes):
    members = (pictured("m1", m1), pictured("m2", m2), pictured("m3", m3))
    return Picture(members, sum(each.works for each in members) > 1, **changes)


def options_text(options):
    words = [word for option in options for word in option]
    return " ".join(word.text if isinstance(word, Placeholder) else word for word in words)


def outcome(step):
    """Say what `--yes` alone leads to: a move, "a person", or the options that are asked for."""
    if step is None:
        return "nothing"
    if isinstance(step, ManualTask):
        return "a person"
    if isinstance(step, Question):
        assert step.answered_by([]) is None
        repairs = [each for each in step.answers if isinstance(each, Repair)]
        return " or ".join(options_text(each.options) for each in repairs) or "a person"
    return " ".join((step.move.cure.name, *step.move.members))
