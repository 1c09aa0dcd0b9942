"""What to do with a member that cannot go on with its data. That depends on the other members.

With a quorum, the member is replaced, unless it has a separate history. Without one, it
waits as long as the others can still form a quorum. Then `recover data` salvages what the members
have, and a backup comes last. Without a cluster file, etcd itself builds the database again if the
WAL has everything. No step deletes a file.
"""

import posixpath

from etcdpilot.diagnosing.cluster_state import (
    BY_REPAIR,
    is_on,
    members_of,
    quorum_of,
    standing,
    ways_of,
)
from etcdpilot.diagnosing.faults.manager_steps import on_host, reloading, start
from etcdpilot.diagnosing.faults.start_faults import is_outsider
from etcdpilot.diagnosing.member_views import member_views
from etcdpilot.diagnosing.wording.option_edits import change_options, target_of, with_edits
from etcdpilot.model.advice import Act, Advice, Command, Remedy, instruct
from etcdpilot.model.edits import Rejoin, ServiceEdit, SetAside
from etcdpilot.model.facts import Ailment, AilmentKind, Fix
from etcdpilot.model.knowledge import Known
from etcdpilot.model.repair_picture import Seat
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.reports.starts import DAMAGES, StartFault
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.embedded_etcd import Embedded, K3s, Rancher
from etcdpilot.model.spec.managers import setting_aside

MOUNT_FIRST = "If its disk is not mounted, or `data-dir` has changed, correct that and start it. That loses nothing."
APART = "It is not in the member list. If it is a separate cluster, look at its host alone."
LOOK_AGAIN = Command("doctor")
LOOK_AT_ALL = Command("doctor --host HOST…")


def data_remedy(
    member: MemberView, failed: tuple[MemberView, ...], evidence: ClusterEvidence
) -> Fix:
    fault = member.faults[-1].fault
    first = MOUNT_FIRST if fault is StartFault.LOST_DATA else ""
    if member.entry and not member.entry.client_urls and not evidence.managed:
        return joining(member, evidence, None)  # its new ID has acknowledged nothing
    if member.works and member.may_vote and quorum_of(evidence).tolerance <= 0:
        return Fix(still_needed(member, evidence))
    forced = tuple(x.name for x in evidence.installed if is_on(x.options, "force-new-cluster"))
    if fault is StartFault.REMOVED and forced:
        return Fix(
            f"Keep its data. `force-new-cluster` of {listed(forced)} has removed it, and it may have writes "
            "that the new cluster lacks. Remove that option first. Then run: " + LOOK_AGAIN
        )
    if member.is_supported:
        return Fix(first, replacement(member, evidence))
    if evidence.managed:
        return Fix(first, f"Do not delete the data of {member.name}.", BY_REPAIR)
    if fault is StartFault.REMOVED:
        return Fix(
            "Do not start it with this data. Ask the remaining members how it can rejoin:",
            LOOK_AT_ALL,
        )
    if is_outsider(member, evidence):
        later = "Otherwise repair the others first. Then this says how it rejoins: " + LOOK_AGAIN
        return Fix(APART, replacement(member, evidence) if quorum_of(evidence).holds else later)
    voters = [each for each in member_views(evidence) if each.seat is Seat.VOTER]
    beyond_repair = [x for x in voters if x.is_spoiled and not can_be_rebuilt(x, evidence)]
    if 2 * len(beyond_repair) < len(voters):
        if can_be_rebuilt(member, evidence):
            return rebuilding(member, evidence)
        return Fix(first, waiting(member, failed, evidence))
    spoiled = tuple(each for each in voters if each.is_spoiled)
    return Fix(first, last_resort(member, spoiled, len(voters), evidence))


def still_needed(member: MemberView, evidence: ClusterEvidence) -> Remedy:
    """It works between its crashes."""
    save = Remedy(
        "The cluster has no quorum without it, so keep its data. Take a backup while it runs:",
        Command("backup save before-repair.db"),
    )
    if quorum_of(evidence).voters > 1:
        return Remedy(
            save,
            "Start the members that are down, or add one. Then this says how to replace it: "
            + LOOK_AGAIN,
        )
    if evidence.managed:
        return Remedy(
            save,
            "Then stop it, and restore what its database and its WAL hold:",
            Command("down"),
            Command("recover data"),
        )
    return Remedy(
        save,
        "Then restore that, or the newest sound backup if it is damaged too. Later writes are lost, so stop the "
        "clients before you take it.",
        evidence.manager_of(member.location.name).restoring,
    )


def suffix(evidence: ClusterEvidence) -> str:
    return f"{evidence.now:%Y%m%dT%H%M%SZ}"


def renaming(member: MemberView, evidence: ClusterEvidence) -> Remedy:
    """The data directory itself may be a mount point, and has the right owner."""
    places = member.location.folders
    if isinstance(member.examination.data, Known):
        places = tuple(
            x for x in places if any(x == file.path for file in member.examination.files)
        )
    return Remedy(*(setting_aside(x, evidence.now) for x in places)).on(member.name)


def stopping(member: MemberView, evidence: ClusterEvidence) -> Remedy:
    """Also if it does not run at this moment: its manager may start it again."""
    return (
        Remedy()
        if member.location.obstacle
        else Remedy(evidence.manager_of(member.location.name).stop).on(member.name)
    )


def replacement(member: MemberView, evidence: ClusterEvidence) -> Fix:
    """The old ID leaves the cluster before the data is renamed, so it can never start empty."""
    name, entry = member.name, member.entry
    intro = what_the_others_have(member, evidence)
    if evidence.managed:
        return ways_of(evidence).fix(
            Ailment(AilmentKind.SPOILED, name), f"{intro} Replace it; its data is renamed"
        )
    failing = tuple(
        each.name
        for each in members_of(evidence)
        if each.entry != entry and each.is_voter and standing(each, evidence).has_failed
    )
    if failing and entry is not None:
        return Fix(
            f"{intro} But etcd accepts no new member while {listed(failing)} cannot be reached. Remove this one:",
            Command("member remove {}", name),
            "Repair the others. Then this says how it rejoins: " + LOOK_AGAIN,
        )
    if entry is None:
        return Fix(
            intro if member.faults[-1].fault is StartFault.FOREIGN_DATA else "",
            "If it was meant to leave, disable its service. Otherwise let it rejoin.",
            joining(member, evidence, adding(member)),
        )
    return Fix(
        f"{intro} Put an empty member in its place.",
        joining(member, evidence, Command("member replace {}", name)),
    )


def others_have_its_writes(member: MemberView, evidence: ClusterEvidence) -> bool:
    own = (each for each in evidence.copies if each.place == member.location)
    return any(evidence.copies.of(each).found_in for each in own)


def what_the_others_have(member: MemberView, evidence: ClusterEvidence) -> str:
    """If a majority lost its data and began again, this member may have the only copy."""
    if member.has_no_write:
        return "The other members have a quorum."
    if others_have_its_writes(member, evidence):
        return "The other members have a quorum, and its writes."
    return (
        "First check that the other members have your keys. If they have started over with empty data, "
        f"{member.location.database} may be the only copy: then stop here, and restore from that. If they have them:"
    )


def adding(member: MemberView) -> Command:
    return Command("member add {} {}", member.location.name, member.location.peer_urls[0])


def joining(member: MemberView, evidence: ClusterEvidence, change: Command | None) -> Fix:
    """`change` puts it into the member list; None if it is there already."""
    manager, name = evidence.manager_of(member.location.name), member.location.name
    ways = ways_of(evidence)
    if isinstance(manager, Embedded) and member.entry is None:
        return Fix(manager.rejoining((name,)))
    if manager.owns_members:
        return Fix(ways.to(change or Command("member replace {}", member.name)))
    others = (each for each in evidence.member_list if each != member.entry)
    peers = [f"{each.name or 'NAME'}={url}" for each in others for url in each.peer_urls]
    own = member.entry.peer_urls if member.entry else member.location.peer_urls[:1]
    cluster = ",".join(sorted((*peers, *(f"{name}={url}" for url in own))))
    rename = renaming(member, evidence)
    is_learner = change is not None or bool(member.entry and member.entry.is_learner)
    registration = ways.to(change) if change else None
    if change and ways.first and (as_voter := ways.first.as_voter(member.name)):
        is_learner, registration = False, as_voter
    register = "Register it as a learner:" if is_learner else "Register it again:"
    options = {"initial-cluster-state": "existing", "initial-cluster": cluster}
    may_have_left = member.entry is None and not member.is_empty
    is_guess = may_have_left or not member.is_dispensable(evidence.copies)
    target = target_of(member.location)
    may_be_retired = member.entry is None and (member.log.has_served or not member.failure)
    guessed_start = [ServiceEdit(target, member.location.log.unit, is_guess=True)]
    if member.installed and member.installed.can_rejoin_on_volume:
        intro = "This sets its data aside, and lets it rejoin with its present options:"
        return Fix(intro, Command("repair"), edits=[Rejoin(target, is_guess)])
    joining_options = change_options(member.installed, options)
    return Fix(
        f"{on_host(member)}, stop it:" if stopping(member, evidence) else "",
        stopping(member, evidence),
        Fix(register, registration) if registration else "",
        Fix("Rename its data:", rename) if rename else "",
        joining_options,
        "Start it:",
        reloading(member),
        with_edits(manager, joining_options.facts.edits),
        Fix("When it runs, promote it:", Command("member promote")) if is_learner else "",
        edits=[Rejoin(target, is_guess), *(guessed_start if may_be_retired else ())],
    )


def can_be_rebuilt(member: MemberView, evidence: ClusterEvidence) -> bool:
    """By hand. With a cluster file or in a container, a command does that.

    k3s and RKE2 may open the database before etcd does, and fail if it is missing.
    """
    if isinstance(evidence.manager, K3s | Rancher):
        return False
    is_database = member.is_spoiled and member.faults[-1].fault is StartFault.DATABASE
    has_command = evidence.managed or member.location.log.container
    return is_database and bool(member.data.in_the_way) and not has_command


def rebuilding(member: MemberView, evidence: ClusterEvidence) -> Fix:
    """The WAL, which has its votes and what it has acknowledged, stays as it is."""
    moves = (
        Command.shell("mv -nT {} {}", path, aside(path, member, evidence)).doing(Act.RESTART)
        for path in member.data.in_the_way
    )
    return Fix(
        "Its WAL is intact and has every write, so etcd can rebuild the database. That loses nothing. "
        f"{on_host(member)}, rename what is in the way:",
        *moves,
        "Then start it:",
        start(member, evidence),
        edits=[SetAside(target_of(member.location), member.data.in_the_way)]
        if reloading(member)
        else (),
    )


def aside(path: str, member: MemberView, evidence: ClusterEvidence) -> str:
    return f"{member.location.data}/member/{posixpath.basename(path)}.{suffix(evidence)}"


def waiting(
    member: MemberView, failed: tuple[MemberView, ...], evidence: ClusterEvidence
) -> Remedy:
    keep = "Keep its data, and do not start it empty: acknowledged writes could be lost."
    others = [x for x in failed if x is not member and not x.works]
    repaired = tuple(
        x.name for x in others if x.faults and (not x.is_spoiled or can_be_rebuilt(x, evidence))
    )
    stopped = tuple(x for x in others if not x.faults and x.examination.runs is False)
    if not others:
        return Remedy(
            f"{keep} The other members can form a quorum without it, but show none from here. Start those that "
            "are down. Then look at all hosts, which says how to replace this member:",
            LOOK_AT_ALL,
        )
    starts = dict.fromkeys(start(each, evidence) for each in stopped)
    return Remedy(
        f"{keep} First bring back the others, which can form a quorum without it.",
        f"Repair {listed(repaired)}, as the findings say." if repaired else "",
        f"Start {listed(each.name for each in stopped)}:" if stopped else "",
        *starts,
        "Then this says how to replace it: " + LOOK_AGAIN,
    )


def last_resort(
    member: MemberView, spoiled: tuple[MemberView, ...], voters: int, evidence: ClusterEvidence
) -> Advice:
    """Too few members have their data for a quorum."""
    damaged = [x for x in spoiled if x.faults[-1].fault in DAMAGES]
    manager = evidence.manager_of(member.location.name)
    has_others = len(spoiled) < voters
    is_reached = voters > 1 or member.location.host or member.location.log.container
    if has_others and not all(each.manager.can_start for each in evidence.installed):
        return "Too few members have sound data for a quorum. Keep their data, and rebuild by hand."
    if manager.allows_repair and (damaged or has_others) and is_reached:
        return by_repair(member, spoiled, evidence)
    if has_others:
        names = listed(each.name for each in spoiled)
        intro = f"Without {names}, too few members are left for a quorum. Keep the damaged data."
        return Remedy(intro, evidence.manager.recovery)
    is_sure = member.entry is not None or member.data.voters >= max(1, len(member.first_peers))
    check = Remedy(
        "If the cluster has other members, do nothing here, and look at all hosts: " + LOOK_AT_ALL,
        "Otherwise:",
    )
    best = max(damaged, key=lambda each: max(each.data.logged, each.data.applied), default=None)
    needs_all_copies = isinstance(manager, Embedded) and (best is None or voters > 1)
    if needs_all_copies or isinstance(manager, Rancher):
        steps = manager.recovery
    elif best is None:
        steps = Remedy(
            "No member has data of its own. Restore the newest backup; later writes are lost.",
            manager.restoring,
        )
    elif best != member:
        steps = Remedy(
            f"Leave it stopped. The newest data is that of {best.name}: follow its finding."
        )
    else:
        steps = manager.with_caveat(salvaging_by_hand(member, spoiled, evidence))
    return steps if is_sure else Remedy(check, steps)


def by_repair(
    member: MemberView, spoiled: tuple[MemberView, ...], evidence: ClusterEvidence
) -> Remedy:
    return Remedy(
        f"Without {listed(each.name for each in spoiled)}, too few members have sound data for a quorum. "
        "This examines the data of all members, says what would be lost, and asks:",
        Command("repair"),
        Remedy(
            f"To only save the keys of this member as a snapshot, {on_host(member).replace('On', 'on', 1)}:",
            saving(member, evidence),
        )
        if member.faults[-1].fault in DAMAGES
        else "",
    )


def saving(member: MemberView, evidence: ClusterEvidence) -> Command:
    location = member.location
    file = f"{location.data}-{suffix(evidence)}.db"
    command = Command("recover data {} --out {}", location.data, file, selects=False)
    return command.option("--wal-dir", location.options.get("wal-dir"))


def salvaging_by_hand(
    member: MemberView, spoiled: tuple[MemberView, ...], evidence: ClusterEvidence
) -> Remedy:
    location, manager = member.location, evidence.manager_of(member.location.name)
    others = tuple(each.name for each in spoiled if each != member)
    repair = Command("repair --data-dir {}", location.data, selects=False)
    return Remedy(
        instruct(f"First stop {listed(others)}.", Act.STOP, on=others) if others else "",
        f"{on_host(member)}, salvage its data in place. This says what is lost, and asks:",
        stopping(member, evidence),
        repair.plus("--rebuild") if others else repair,
        manager.after_repair,
        "Then this says how the others join: " + LOOK_AT_ALL if others else "",
    )
