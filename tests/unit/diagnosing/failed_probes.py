"""Makes one probe after the other fail in given evidence, and lists the causes that this adds."""

import re
from copy import replace

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.starts import StartEvidence, UnitReport
from etcdpilot.model.state.installed import HostInspection
from etcdpilot.model.state.member_state import Port, Signs
from etcdpilot.model.unreachable import NoAnswer
from tests.unit.doctor_evidence import with_signs

LATE = Unknown("no answer in time", kind=NoAnswer.HANGING)
# These say that something does not answer, and not why.
SYMPTOMS = {"CLU-003", "CLU-004", "CLU-007", "CLU-022", "CLU-026", "CLU-038", "CLU-039"}
OF_MEMBER = ("read", "listed", "hash", "metrics", "arguments", "clock", "gateway", "v2")


def without_known(value, *fields):
    for name in fields:
        if isinstance(getattr(value, name), Known):
            yield name, replace(value, **{name: LATE})


def of_member(member):
    yield from without_known(member, *OF_MEMBER)
    if member.peer:
        yield "peer port", replace(member, peer=None)
    if member.answers:
        frozen = Signs(client_port=Port.HANGS, peer_port=Port.HANGS)
        late = dict.fromkeys(("status", *OF_MEMBER), LATE)
        yield "everything", replace(member, signs=frozen, peer=None, **late)


def of_start(seen):
    yield from without_known(seen, "log", "data")
    yield "systemctl", replace(seen, unit=UnitReport())
    yield "ss", replace(seen, listeners=None)
    yield "stat", replace(seen, data=LATE, files=(), used_files=(), free_bytes=None)
    yield "everything", StartEvidence(seen.location, LATE, LATE)


def with_one_changed(whole, field, variants):
    parts = getattr(whole, field)
    for at, part in enumerate(parts):
        for probe, changed in variants(part):
            others = (*parts[:at], changed, *parts[at + 1 :])
            yield f"{field}[{at}]: {probe}", replace(whole, **{field: others})


def with_failed_probes(evidence):
    yield from without_known(evidence, "alarms", "contents")
    for probe, changed in with_one_changed(evidence, "members", of_member):
        yield probe, with_signs(changed)
    yield from with_one_changed(evidence, "starts", of_start)
    yield from with_one_changed(evidence, "hosts", lambda x: without_known(x, "observed"))
    yield from with_one_changed(evidence, "logs", lambda x: [("log", replace(x, events=()))])
    yield from with_one_changed(
        evidence, "installed", lambda x: [("view", replace(x, seen=HostInspection()))]
    )
    if evidence.pods:
        for probe, pods in with_one_changed(
            evidence.pods, "pods", lambda x: without_known(x, "log")
        ):
            yield probe, replace(evidence, pods=pods)


def states_cause(finding):
    if finding.rule == "CLU-011":  # otherwise it repeats a metric
        return "firewall" in finding.what + finding.why
    if finding.rule == "CLU-009":  # otherwise it repeats the member list
        return "was removed" in finding.why
    return finding.rule not in SYMPTOMS and "could not confirm" not in finding.why


def invented_causes(evidence):
    """A finding may become less exact about its place, but not move to another member."""
    before = diagnose(evidence)
    for probe, changed in with_failed_probes(evidence):
        for finding in diagnose(changed):
            if not finding.severity.is_bad or not states_cause(finding):
                continue
            same = " ".join(f"{x.where} {x.what}" for x in before if x.rule == finding.rule)
            is_known = same and all(name in same for name in re.findall(r"m\d", finding.where))
            if not is_known:
                yield f"{probe} -> {finding}"
