"""Reports members with separate histories, and the steps to keep each. Only the user can choose."""

__lazy_modules__ = ["etcdpilot.model.spec.embedded_etcd"]

from collections import Counter
from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.diagnosing.cluster_state import CLUSTER, serving_apart, ways_of
from etcdpilot.diagnosing.wording.option_edits import restart_with, target_of
from etcdpilot.libs.identifiers import as_hex, cluster_id
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.code_names import (
    CLUSTER_ID_MISMATCH,
    DIFFERENT_DATA,
    DIFFERENT_REVISIONS,
    DISK_FAULT,
    FOREIGN_DATA,
    INDIRECT_ENDPOINT,
    MEMBER_DOWN,
    MEMBER_LIST_MISMATCH,
    NOT_A_MEMBER,
    OLD_MEMBERS_RETURNED,
    POOR_VOTER_COUNT,
    REMOVED_MEMBER_RUNS,
    REMOVED_MEMBER_STARTS,
    SPLIT_BRAIN,
)
from etcdpilot.model.edits import AccessEdit, FileEdit, Rejoin
from etcdpilot.model.facts import UNDECIDED, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.copies import Copies, CopyContent, CopyKind, CopyProcess, DataCopy
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.histories import (
    History,
    at_stake,
    has_all_writes,
    histories_of,
    is_contested,
    names_in,
    summary_of,
    worth_offering,
)
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.embedded_etcd import Embedded
from etcdpilot.model.spec.managers import setting_aside

# These findings take the members for one cluster.
MISLED = frozenset(
    {
        POOR_VOTER_COUNT,
        REMOVED_MEMBER_RUNS,
        NOT_A_MEMBER,
        INDIRECT_ENDPOINT,
        REMOVED_MEMBER_STARTS,
        MEMBER_LIST_MISMATCH,
        CLUSTER_ID_MISMATCH,
        DIFFERENT_DATA,
        DIFFERENT_REVISIONS,
        FOREIGN_DATA,
    }
)
CHOOSING = ("member", "recover quorum", "recover data", "restore", "apply")


def answering_copies(evidence: ClusterEvidence) -> Copies:
    """Describe the data of each member that answers directly, by its status and its member list.

    Members with equal names are called by their URLs.
    """
    copies = []
    for member in evidence.members:
        if not isinstance(member.status, Known) or member.is_indirect:
            continue
        status = member.status.value
        entries = member.own_list
        own_name = next((entry.name for entry in entries if entry.id == status.member_id), "")
        process = CopyProcess(
            url=member.url,
            leader=status.leader if isinstance(member.read, Known) else 0,
            raft_index=status.raft_index,
            started=member.metrics.value.started if isinstance(member.metrics, Known) else None,
        )
        copy = DataCopy(
            member.name if evidence.managed else own_name or member.name,
            as_hex(status.cluster_id),
            as_hex(status.member_id),
            entries,
            content=CopyContent(status.revision),
            process=process,
        )
        copies.append(copy)
    times = Counter(copy.name for copy in copies)
    for index, copy in enumerate(copies):
        if times[copy.name] > 1:
            copies[index] = replace(copy, name=copy.url)
    return Copies(tuple(copies))


def with_histories(earlier: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """If the members have separate histories, report that first, and withhold advice that picks
    one.

    With one history, it adds a finding only for a member that runs alone by mistake.
    """
    histories = histories_of(evidence.copies or answering_copies(evidence))
    if evidence.rebuilt and evidence.returned:  # the other rules may have asked the old cluster
        earlier = [each for each in earlier if each.rule == OLD_MEMBERS_RETURNED]
        return [*earlier, split_finding(histories, evidence)] if histories[1:] else earlier
    if len(histories) < 2:
        return [*earlier, *alone_by_mistake(evidence)]
    split = split_finding(histories, evidence)
    if not evidence.managed:
        split = split.with_fix(Fix(split.remedy, edits=unwritten_strays(histories)))
    by_hand_too = in_containers(evidence) or isinstance(evidence.manager, Embedded)
    findings = [split]
    apart = {member.name for member in serving_apart(evidence)}
    for finding in earlier:
        if finding.rule in MISLED:
            continue
        if finding.rule == DISK_FAULT and finding.where in apart:
            findings.insert(0, finding)
        elif not (is_misled(finding) or chooses_history(finding, by_hand_too=by_hand_too)):
            findings.append(finding)
        elif is_about_deleted_files(finding, evidence):
            save = Command("backup save rescued.db --member {}", finding.where)
            rescue = Remedy(
                "Leave it running, and save its keys now:", save, f"Then follow {split.rule}."
            )
            findings.insert(0, finding.instead(rescue))
        else:
            wait = f"First choose the data to keep: {split.rule}."
            findings.append(finding.because_of(split, wait))
    return findings


def is_misled(finding: Finding) -> bool:
    """Tell whether a finding refers to one that is left out beside separate histories."""
    return finding.cause is not None and finding.cause[0] in MISLED


def is_about_deleted_files(finding: Finding, evidence: ClusterEvidence) -> bool:
    """Tell whether this is the finding that a member runs on a database that was deleted."""
    holders = {start.location.name for start in evidence.starts if start.is_detached}
    return finding.rule == DISK_FAULT and finding.where in holders


def unwritten_strays(histories: Sequence[History]) -> Iterator[Rejoin]:
    """Yield a rejoin for each lone member without any write that the first history waits for.

    That history must have a quorum, and list the member as added but never started.
    """
    (kept, *_), *others = histories
    awaited = [member for member in kept.members if kept.leader and not member.client_urls]
    for history in others:
        if len(history) != 1:
            continue
        copy = history[0]
        place = copy.place
        is_awaited = place and any(entry.is_at(place.peer_urls) for entry in awaited)
        if place and is_awaited and copy.has_no_write:
            yield Rejoin(target_of(place))


def without_choosing_starts(earlier: list[Finding], evidence: ClusterEvidence) -> Iterator[Finding]:
    """Yield the findings, with a warning instead of any fix whose start would choose a history.

    The repair table leaves those fixes out too.
    """
    concerns_all = is_contested(histories_of(evidence.copies))
    endangered = [each.place for each in at_stake(evidence.copies) if each.place]
    for finding in earlier:
        edits = finding.facts.edits
        is_harmful = any(any(map(edit.target.is_for, endangered)) for edit in edits)
        if is_harmful or (edits and concerns_all):
            by_hand = (edit.wording for edit in edits if isinstance(edit, FileEdit | AccessEdit))
            wait = "Do not start or restart it before you have chosen the data to keep."
            yield finding.instead(Remedy(*by_hand, wait))
        else:
            yield finding


def in_containers(evidence: ClusterEvidence) -> bool:
    """Tell whether `repair` can rebuild the members in their containers."""
    return len(evidence.installed) > 1 and all(member.is_on_volume for member in evidence.installed)


def chooses_history(finding: Finding, *, by_hand_too: bool) -> bool:
    """Tell whether following the advice of this finding would choose one history over the others.

    With `by_hand_too`, commands of other programs count: recreating a container would start it, and
    the steps of k3s and the like stop servers and delete nodes.
    """
    commands = Remedy(finding.remedy).commands
    if by_hand_too and any(not command.ours for command in commands) and not finding.facts.edits:
        return True
    verbs = (command.verb for command in commands)
    return finding.rule == MEMBER_DOWN or any(each.startswith(CHOOSING) for each in verbs)


def alone_by_mistake(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report a member that has begun alone, although its options name others."""
    copies = answering_copies(evidence)
    if evidence.managed or len(evidence.installed) > 1 or len(copies) != 1:
        return
    from etcdpilot.diagnosing.members.option_risks import with_files  # `status` has to be quick

    copy = copies[0]
    peers = with_files(evidence).get(copy.name, {}).get("initial-cluster", "")
    names = {each.partition("=")[0] for each in peers.split(",") if each}
    if len(copy.members) != 1 or len(names) < 2:
        return
    began_alone = copy.cluster_id == as_hex(cluster_id([copy.members[0].id]))
    own = ",".join(f"{copy.name}={url}" for url in copy.members[0].peer_urls)
    shrink = restart_with({"initial-cluster": own}, evidence).by_hand  # the user decides
    if evidence.rebuilt and evidence.rebuilt.left_out:
        yield left_alone(copy.name, tuple(evidence.rebuilt.left_out), shrink, evidence)
        return
    staying_alone = None
    if shrink and evidence.installed[0].engine:
        staying_alone = Remedy("If they are gone for good:", shrink)
    yield Finding(
        "CLU-002",
        Severity.ERROR if began_alone else Severity.WARNING,
        copy.name,
        f"It is a cluster of its own: its `initial-cluster` has {len(names)} members, its member list one.",
        "Unless the others were removed on purpose, they may be separate clusters with other keys.",
        Remedy(
            "Change nothing yet. Compare all hosts:", Command("doctor --host HOST…"), staying_alone
        ),
    )


def left_alone(
    name: str, left_out: tuple[str, ...], shrink: Remedy, evidence: ClusterEvidence
) -> Finding:
    """Make the finding that a member is alone, because a rebuild has left the others out.

    `shrink` advises how to stay alone. It is only a warning under kubeadm and the like, whose nodes
    join later as a matter of course.
    """
    installing = None
    if evidence.manager.can_be_adopted and evidence.installed:
        installing = Remedy(
            "Or write a cluster file first. With it, adding a member also installs etcd:",
            Command("adopt {} > cluster.yaml", evidence.member_logins),
        )
    return Finding(
        "CLU-002",
        Severity.WARNING if evidence.manager.owns_members else Severity.ERROR,
        name,
        f"It is the only member: the cluster was rebuilt without {listed(left_out)}.",
        "One more failure stops writes. If their hosts come back, they continue the old cluster.",
        Remedy(
            "Add a member on each new host:",
            ways_of(evidence).to(Command("member add NAME HOST")),
            installing,
            Remedy("If it is to stay alone:", shrink) if shrink else None,
        ),
    )


def split_finding(histories: Sequence[History], evidence: ClusterEvidence) -> Finding:
    """Make the critical finding that the members form several clusters, with steps to keep each."""
    ids = {history[0].cluster_id for history in histories} - {""}
    steps = Remedy(*(steps_to_keep(x, histories, evidence) for x in worth_offering(histories)))
    if evidence.manager.stop in steps.commands:
        steps = evidence.manager.with_caveat(steps)
    return Finding.critical(
        "CLU-001" if len(ids) > 1 else "CLU-002",
        CLUSTER,
        f"The members have the data of {len(histories)} different clusters. {'; '.join(map(summary_of, histories))}.",
        "Each may have keys that the others lack, also if their IDs are equal. etcd cannot merge them.",
        Fix(
            "If one is an unrelated cluster, only correct the endpoints. Otherwise stop the clients, and choose one.",
            steps,
            ailment=UNDECIDED,
        ),
    )


def ways_to_choose(histories: Sequence[History], evidence: ClusterEvidence) -> Remedy:
    """Advise a `repair --member` for each history, or `doctor` where `repair` cannot do that."""
    if not evidence.can_choose_data:
        return Remedy(
            "Choose the data to keep. This shows the steps for each choice:", Command("doctor")
        )
    return Remedy(*(way_to_keep(each, histories) for each in worth_offering(histories)))


def way_to_keep(kept: History, histories: Sequence[History]) -> Remedy:
    """Advise the `repair --member` that keeps this history, and gives up the others."""
    return Remedy(title_for_keeping(kept, histories), Command("repair --member {}", kept[0].name))


def title_for_keeping(kept: History, histories: Sequence[History]) -> str:
    """Return the heading "To keep the data of …", which says if this history has all writes."""
    loss = ", which has all writes of the others" if has_all_writes(kept, histories) else ""
    return f"To keep the data of {names_in(kept)}{loss}:"


def steps_to_keep(kept: History, histories: Sequence[History], evidence: ClusterEvidence) -> Remedy:
    """Advise all steps that keep this history and give up the others, as this cluster allows."""
    others: list[DataCopy] = []
    for history in histories:
        if history is not kept:
            others += history
    choice = instruct(title_for_keeping(kept, histories), Act.KEEP, on=(each.name for each in kept))
    has_returned = any(each.kind is CopyKind.RETURNED for each in (*kept, *others))
    if has_returned or in_containers(evidence):
        return way_to_keep(kept, histories)
    refusals = evidence.desired.plan.refusals if evidence.desired else ()
    can_replace = kept[0].leader and all(refusal.code != SPLIT_BRAIN for refusal in refusals)
    if evidence.managed and not (can_replace and len(kept) > len(others)):
        return Remedy(choice, Command("recover quorum --member {}", kept[0].name))
    steps = Remedy(choice, *(steps_to_give_up(other, evidence).on(other.name) for other in others))
    if evidence.managed:
        ways = ways_of(evidence)
        return Remedy(steps, *(ways.to(Command("member replace {}", x.name)) for x in others))
    again = Command("doctor") if evidence.installed else Command("doctor --host HOST…")
    return Remedy(
        steps,
        steps_to_stand_alone(kept, evidence),
        "Then follow the first finding of this, until all members have joined:",
        again,
    )


def steps_to_give_up(copy: DataCopy, evidence: ClusterEvidence) -> Remedy:
    """Advise stopping the member with this copy, and renaming its data, which is not deleted."""
    place = copy.place
    if place is None:
        return Remedy(
            instruct(
                f"Stop {copy.name}, and set its data directory or volume aside. Do not delete it.",
                Act.STOP,
                Act.SET_ASIDE,
            )
        )
    task = f"rename the data of {copy.name}:"
    if copy.process.stop:
        task = f"stop {copy.name}, and rename its data:"
    return Remedy(
        f"On {place.host or 'this machine'}, {task}",
        copy.process.stop,
        *(setting_aside(folder, evidence.now) for folder in place.folders),
    )


def steps_to_stand_alone(kept: History, evidence: ClusterEvidence) -> Remedy:
    """Advise how the kept members get a quorum, or a peer URL at which new members find them.

    The advice is empty if they have both.
    """
    from etcdpilot.diagnosing.members.by_hand import alone_again

    copy = kept[0]
    entry = next((member for member in copy.members if as_hex(member.id) == copy.member_id), None)
    if 2 * len(kept) <= sum(not member.is_learner for member in copy.members):
        if evidence.manager.owns_members or len(kept) > 1:
            return evidence.manager.recovery
        return alone_again(MemberEvidence(copy.name, copy.url, entry), evidence, is_saved=False)
    if entry is None or copy.place is None or entry.is_at(copy.place.peer_urls):
        return Remedy()
    return Remedy(
        f"Correct the peer URL of {copy.name}, which must run for that:",
        Command("member update {} {}", copy.member_id, copy.place.peer_urls[0]),
    )
