"""Answers whether clients can get to the cluster, and whether it will survive a restart.

Each voter gets an answer, and the cluster gets the weakest of them.
"""

from collections.abc import Mapping, Sequence
from copy import replace

from etcdpilot.diagnosing.cluster_state import examination_of, standing
from etcdpilot.diagnosing.pods.pod_rules import OF_VOLUME_LOSS, with_pod_claim, with_pod_readiness
from etcdpilot.diagnosing.wording.option_edits import installed_as
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.code_names import (
    ADVERTISES_LOCALHOST,
    API_NOT_SERVED,
    AUTH_WITHOUT_PASSWORD,
    BAD_CONTAINER_SETTING,
    CERTIFICATE_NOT_LOADED,
    CLIENT_REQUESTS_FAIL,
    CONTRADICTING_OPTION,
    DISK_FAULT,
    FAILING_HEALTH_CHECK,
    FILE_PERMISSION_DENIED,
    FORCE_NEW_CLUSTER,
    GATEWAY_BROKEN,
    GATEWAY_NOT_SERVED,
    LINT_PREFIX,
    NEXT_START_FAILS,
    NEXT_START_LOSES_DATA,
    NO_PERSISTENT_VOLUME,
    OPTIONS_REJECTED,
    PARKED_CONTROL_PLANE,
    PEERS_BLOCKED,
    REFUSED_CONSUMER,
    REFUSED_PASSWORD,
    SECOND_MANIFEST,
    SERVICE_NOT_ENABLED,
    TLS_PREFIX,
    UNSUITABLE_FILE_SYSTEM,
)
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.certificate_rows import ISSUED
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.health_answers import HealthAnswer, Reply, against
from etcdpilot.model.reports.reachability import PortAccess, PortReach
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.state.installed import InstalledMember, NextStart

OF_ADDRESSES = (ADVERTISES_LOCALHOST, GATEWAY_NOT_SERVED, GATEWAY_BROKEN, API_NOT_SERVED)
IN_THE_WAY = {
    PEERS_BLOCKED: "a firewall blocks a client port",
    FAILING_HEALTH_CHECK: "a health check or readiness probe fails",
    PARKED_CONTROL_PLANE: "the control plane of Kubernetes is stopped",
    REFUSED_CONSUMER: "the members refuse a consumer",
    REFUSED_PASSWORD: "etcd refuses the password of a consumer",
    AUTH_WITHOUT_PASSWORD: "etcd wants a password that its release does not have",
}
OF_LOSS = (
    NEXT_START_LOSES_DATA,
    DISK_FAULT,
    NO_PERSISTENT_VOLUME,
    UNSUITABLE_FILE_SYSTEM,
    *OF_VOLUME_LOSS,
    FORCE_NEW_CLUSTER,
)
OF_START = (NEXT_START_FAILS, FILE_PERMISSION_DENIED, OPTIONS_REJECTED, CERTIFICATE_NOT_LOADED)
OF_FILES = (CONTRADICTING_OPTION, SECOND_MANIFEST, BAD_CONTAINER_SETTING, LINT_PREFIX, TLS_PREFIX)


def weakest(answers: Mapping[str, HealthAnswer]) -> HealthAnswer:
    """Combine the members' answers into the worst one. If they differ, its reason names members."""
    if not answers:
        return HealthAnswer.not_checked("the members are not known")

    def strength(answer: HealthAnswer) -> tuple[bool, bool, bool]:
        """Return a sort key that orders answers from the worst: no, in doubt, not checked, yes."""
        return answer.reply is not Reply.NO, not answer.is_in_doubt, answer.reply is Reply.YES

    worst = min(answers.values(), key=strength)
    names: dict[str, list[str]] = {}
    for name, answer in sorted(answers.items()):
        if strength(answer) == strength(worst):
            names.setdefault(answer.reason, []).append(name)
    if len(names[worst.reason]) == len(answers):
        return worst
    parts = (f"{reason} ({listed(each)})" for reason, each in names.items())
    return replace(worst, reason="; ".join(parts))


def clients_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer:
    """Answer whether clients can reach every voter at the URLs that it advertises."""
    if refusals := [finding for finding in findings if finding.consumer]:
        programs = listed(dict.fromkeys(each.consumer for each in refusals))
        return HealthAnswer.no(f"the members refuse the certificate of {programs}", refusals)
    if faults := against(HealthQuestion.CLIENTS, findings, OF_ADDRESSES):
        reason = IN_THE_WAY.get(faults[0].rule, "an address or API that clients use does not work")
        return HealthAnswer.no(reason, faults)
    voters = (member for member in evidence.members if member.is_voter)
    answer = weakest({voter.name: access_to_member(voter, evidence) for voter in voters})
    warned = {each.rule for each in findings if each.severity is Severity.WARNING}
    if GATEWAY_BROKEN in warned:
        return HealthAnswer.in_doubt("gRPC works, but the HTTP gateway fails")
    if GATEWAY_NOT_SERVED in warned and answer.reply is Reply.YES:
        return HealthAnswer.not_checked("gRPC works, but clients of the HTTP gateway would fail")
    if answer.reply is Reply.YES and is_refusing_callers(findings, evidence):
        return HealthAnswer.not_checked("the URLs work, but a client is refused, and may be yours")
    return answer


def is_refusing_callers(findings: Sequence[Finding], evidence: ClusterEvidence) -> bool:
    """Tell whether a finding reports refused handshakes of a client, which may still go on."""
    is_reported = any(finding.rule == CLIENT_REQUESTS_FAIL for finding in findings)
    return is_reported and any(event.refused and not event.is_over for event in evidence.events)


def access_to_member(member: MemberEvidence, evidence: ClusterEvidence) -> HealthAnswer:
    """Answer whether clients can reach this one member."""
    if not (member.answers or member.denied) or member.is_indirect:
        return access_to_silent(member, evidence)
    return with_pod_readiness(access_to_answering(member, evidence), member.name, evidence)


def access_to_answering(member: MemberEvidence, evidence: ClusterEvidence) -> HealthAnswer:
    """Answer whether clients can reach a member that answers us, by the best probe at hand.

    That is its container's health check, a probe from another host, or our own request.
    """
    installed = installed_as(member.name, evidence)
    engine = installed.engine if installed else None
    if engine and engine.check and not engine.check.has_passed:
        unknown = HealthAnswer.in_doubt if engine.check.failures else HealthAnswer.not_checked
        return unknown("the health check of the container has not passed yet")
    for port in evidence.client_ports:
        if port.member == member.name:
            return access_by_probe(port)
    if engine and engine.address is not None:
        return access_to_container(engine)
    return access_from_here(member, evidence)


def access_to_silent(member: MemberEvidence, evidence: ClusterEvidence) -> HealthAnswer:
    """Answer "in doubt" or "not checked" for clients' access to a member that gave us no answer.

    It is in doubt if the port should have answered: we asked from its own host, or from that of a
    plain member.
    """
    if evidence.entrances:
        return HealthAnswer.not_checked("only the given endpoint was reached")
    is_on_host = any(not x.engine and not x.manager.owns_members for x in evidence.installed)
    is_on_host |= installed_as(member.name, evidence) is not None
    if is_on_host and standing(member, evidence).is_out_of_reach:
        return HealthAnswer.in_doubt("the client URL does not answer on a member's host")
    return HealthAnswer.not_checked("no answer at the client URL")


def access_by_probe(port: PortAccess) -> HealthAnswer:
    """Turn the result of probing a client port from other hosts into an answer for its clients."""
    match port.reach:
        case PortReach.OPEN:
            return HealthAnswer.yes("another machine reaches the advertised URLs")
        case PortReach.IN_USE:
            return HealthAnswer.yes("clients on other hosts are connected")
        case PortReach.USED_LOCALLY:
            return HealthAnswer.yes("clients on the same host are connected")
        case PortReach.UNTRIED:
            return HealthAnswer.not_checked("no other host could try the advertised URL")
        case PortReach.UNDECIDED:
            return HealthAnswer.in_doubt("the probe of the client port was disturbed")
        case PortReach.BLOCKED | PortReach.DEAD_END:
            return HealthAnswer.in_doubt(f"the client port is closed to {listed(port.refused)}")


def access_to_container(engine: Engine) -> HealthAnswer:
    """Answer yes for clients' access to a container that has answered at its own address."""
    if engine.check:
        return HealthAnswer.yes("the container answers at its address, and passes its health check")
    return HealthAnswer.yes("the container answers at its address")


def access_from_here(member: MemberEvidence, evidence: ClusterEvidence) -> HealthAnswer:
    """Answer whether clients can reach a member, by the URLs at which etcdpilot has asked it."""
    advertised = urls_in(*member.entry.client_urls) if member.entry else ()
    if not advertised:
        return HealthAnswer.not_checked("no http or https URL is advertised")
    if member.addresses.blocked:
        url, obstacle = member.addresses.blocked[0]
        return HealthAnswer.not_checked(f"{url} fails from here: {obstacle.value}")
    if all(is_own_machine(each.host) for each in advertised):
        return HealthAnswer.yes("the advertised URLs work, but only on the same machine")
    is_tunnelled = any(tunnel.member == member.name for tunnel in evidence.tunnels)
    if is_tunnelled or installed_as(member.name, evidence):
        return HealthAnswer.not_checked("etcd was asked only from its own host")
    if evidence.installed:
        return HealthAnswer.yes("another machine reaches the advertised URLs")
    return HealthAnswer.yes("this machine reaches the advertised URLs")


def restart_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer:
    """Answer whether every voter would start again, with its data, after a restart or a reboot."""
    if faults := against(HealthQuestion.RESTART, findings, (*OF_LOSS, *OF_START)):
        is_loss = any(fault.rule in OF_LOSS for fault in faults)
        return HealthAnswer.no(f"a restart would {'risk the data' if is_loss else 'fail'}", faults)
    if disabled := [finding for finding in findings if finding.rule == SERVICE_NOT_ENABLED]:
        return HealthAnswer.no("a service is not enabled, so a reboot leaves it down", disabled)
    if not (evidence.hosts or evidence.installed):
        return HealthAnswer.not_checked("files and volumes cannot be read through endpoints")
    errors = [finding for finding in findings if finding.severity.is_bad and not finding.consumer]
    of_files = (each for each in errors if each.where != ISSUED and each.rule.startswith(OF_FILES))
    isolating = (error for error in errors if error.isolates)
    fault = next(of_files, None) or next(isolating, None)
    if fault:
        return HealthAnswer.not_checked(f"first correct {fault.rule}")
    voters = (member for member in evidence.members if member.is_voter)
    return weakest({voter.name: restart_of_member(voter, evidence) for voter in voters})


def restart_of_member(member: MemberEvidence, evidence: ClusterEvidence) -> HealthAnswer:
    """Answer whether this one member would start again with its data."""
    if not standing(member, evidence).works:
        return HealthAnswer.not_checked("the member does not work now")
    examination = examination_of(member, evidence)
    if examination and not examination.is_examined:
        return HealthAnswer.in_doubt("the look at its open files has failed")
    if evidence.managed:
        return restart_of_managed(member.name, evidence)
    installed = installed_as(member.name, evidence)
    if installed is None:
        unknown = HealthAnswer.in_doubt if evidence.unread_hosts else HealthAnswer.not_checked
        return unknown("the host was not read")
    return with_pod_claim(restart_of_external(installed), member.name, evidence)


def restart_of_managed(name: str, evidence: ClusterEvidence) -> HealthAnswer:
    """Answer whether a member of the cluster file would start again: yes if its files match."""
    host, wanted, desired = evidence.host(name), evidence.wanted, evidence.desired
    if host is None or wanted is None or desired is None:
        return HealthAnswer.not_checked("the host was not read")
    if not isinstance(host.observed, Known):
        return HealthAnswer.in_doubt("the host could not be read")
    if wanted.abilities.follows_manager:
        return HealthAnswer.not_checked("kubeadm's manifests are checked with --host")
    if any(each.member == name for each in evidence.edited_starts):
        return HealthAnswer.not_checked("the files differ from the cluster file")
    if desired.is_changing or desired.plan.steps or desired.plan.refusals:
        # A member that is down also gives `apply` something to do, although nobody edited a file.
        if not all(standing(member, evidence).works for member in evidence.members):
            return HealthAnswer.not_checked("while a member is down, the others are not judged")
        return HealthAnswer.not_checked("the cluster differs from its cluster file")
    if drop_ins := host.observed.value.service.drop_ins:
        return HealthAnswer.not_checked(f"the drop-in {drop_ins[0]} was not read")
    place = "claims" if wanted.abilities.provisions_volumes else "disk"
    return HealthAnswer.yes(f"the data is on {place}, and the files match the cluster file")


def restart_of_external(member: InstalledMember) -> HealthAnswer:
    """Answer whether an external cluster's member would start again, by its files and process."""
    start, engine = member.seen.next_start, member.engine
    is_readable = member.files and (member.process or (engine and member.host))
    if member.seen.has_failed or (start is None and is_readable):
        return HealthAnswer.in_doubt("the look at the process has failed")
    if member.is_hidden:
        return HealthAnswer.not_checked("only root can read the files")
    if not member.files and member.manager.owns_members:
        return HealthAnswer.not_checked(
            f"{member.manager.name} writes etcd's options at each start"
        )
    if not member.files or member.has_unknown_options:
        return HealthAnswer.not_checked("no file shows all options of the next start")
    if start is None:
        return HealthAnswer.not_checked("the process could not be read")
    return restart_by_comparison(member, start)


def restart_by_comparison(member: InstalledMember, start: NextStart) -> HealthAnswer:
    """Answer whether a member's next start would be like its last one: same data, binary, files."""
    engine = member.engine
    if not start.uses_its_data:
        return HealthAnswer.not_checked(f"etcd was not seen to use {member.data}")
    if engine and engine.unkept:
        return HealthAnswer.no("the data is on no lasting volume", ())
    if start.has_other_binary:
        return HealthAnswer.not_checked(f"{member.program} was replaced, and no start has tried it")
    if engine and engine.service:
        if not engine.is_reproduced:
            return HealthAnswer.not_checked("Compose does not confirm that `up` changes nothing")
    elif start.has_changed_files and member.seen.running != member.options:
        return HealthAnswer.not_checked("the files have changed, and no start has tried them")
    if start.changed_launcher:
        return HealthAnswer.not_checked(
            f"{start.changed_launcher} has changed, and no start has tried it"
        )
    if engine and engine.may_block_start:
        return HealthAnswer.not_checked(
            f"{engine.unit_file} creates the container, and was not seen to remove the old one"
        )
    if engine and not (engine.systemd_unit or engine.starts_at_boot):
        return HealthAnswer.not_checked(
            f"no restart policy or unit is known to start {engine.unit} at boot"
        )
    if not start.is_enabled:
        return HealthAnswer.not_checked(f"{member.log.unit} is not enabled for the next boot")
    place = "a volume" if engine or member.is_static_pod else "disk"
    return HealthAnswer.yes(f"the data is on {place}, and etcd runs as its files say")
