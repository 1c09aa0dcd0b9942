"""Reports the working members whose loopback peer URLs keep members on other hosts out.

The member that fails is not the one that is wrong then, and no rejoin helps it.
"""

from collections.abc import Sequence
from copy import replace

from etcdpilot.diagnosing.cluster_state import quorum_of
from etcdpilot.diagnosing.faults.start_faults import entries_of
from etcdpilot.diagnosing.views.member import MemberComparison
from etcdpilot.diagnosing.wording.option_edits import restart_with
from etcdpilot.model.advice import Command
from etcdpilot.model.etcd.peer_urls import may_lead_to, urls_in
from etcdpilot.model.facts import Ailment, AilmentKind, FindingFacts, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.sentences import clean, listed

ADVERTISED = "initial-advertise-peer-urls"


def is_local(*texts: str) -> bool:
    urls = urls_in(*texts)
    return bool(urls) and all(each.is_loopback for each in urls)


def must_join(member: MemberComparison) -> bool:
    has_served = member.entry is not None and bool(member.entry.client_urls)
    return not has_served or member.view.is_spoiled


def kept_out_by(member: MemberComparison) -> list[MemberComparison]:
    """Return the members on other hosts that cannot call this one.

    They use the member list. Only one that `repair` starts empty uses this member's option.
    """
    if member.entry is None or not member.state.works:
        return []
    outside = [each for each in member.remote_peers if not each.state.works]
    if len(entries_of(member.evidence)) == 1:  # it may be the one that has begun alone by mistake
        outside = [each for each in outside if each.value("initial-cluster-state") == "existing"]
    if is_local(*member.entry.peer_urls):
        return [each for each in outside if (each.fails and not each.crash) or must_join(each)]
    if is_local(*member.installed.urls(ADVERTISED)) and not member.installed.manager.owns_members:
        return [each for each in outside if must_join(each) and not has_other_way_in(each)]
    return []


def has_other_way_in(member: MemberComparison) -> bool:
    """Tell whether a working member announces a real address, and so could lead its rejoin."""
    return any(x.state.works and not is_local(*x.installed.urls(ADVERTISED)) for x in member.others)


def loopback_finding(
    member: MemberComparison, outside: Sequence[MemberComparison], severity: Severity
) -> Finding:
    assert member.entry is not None
    name, url = member.installed.name, member.entry.peer_urls[0]
    names = listed(tuple(sorted(each.name for each in outside)))
    effect = f"a loopback address, which {names} cannot reach from another host."
    if is_local(*member.entry.peer_urls):
        what = f"Its peer URL {url} is {effect}"
        why = "Members call each other at the URLs in the member list, whatever their options say."
        remedy = way_to_real_address(member, outside)
    else:
        what = f"Its `{ADVERTISED}` is {member.value(ADVERTISED)}: {effect}"
        why = "The member list is right, but a member that rejoins replies to this URL at first."
        remedy = removals_first(member, outside) or restart_of(member, {ADVERTISED: url})
    finding = Finding("CLU-028", severity, name, clean(what), why, remedy.advice)
    # A person makes the edits: the member works, and its restart may pause all writes.
    return replace(finding, facts=FindingFacts(remedy.facts.ailment))


def way_to_real_address(member: MemberComparison, outside: Sequence[MemberComparison]) -> Fix:
    """Keep the loopback listener, which its neighbours call until the member list has changed."""
    name, url = member.installed.name, member.peer_url
    if url.is_loopback:
        return Fix(
            "Let it listen for peers on an address that the other hosts reach. Then register that:",
            Command("member update {} HOST", name),
        )
    outdated = Ailment(AilmentKind.OLD_PEER_URL, name, str(url))
    listens = any(may_lead_to(url, each) for each in member.urls("listen-peer-urls"))
    if listens and url.scheme == "http":
        return outdated.fix_in_steps("Correct the member list")
    changes, listener = {ADVERTISED: str(url)}, member.listener_for(url)
    if not listens:
        kept = [member.value("listen-peer-urls")] if listener == url else []
        changes["listen-peer-urls"] = ",".join((*kept, str(listener)))
    caution = f"Go on only if its peer certificate has {url.host}, or the quorum is at risk."
    return removals_first(member, outside) or Fix(
        caution if url.scheme == "https" else "",
        restart_of(member, changes),
        "Then correct the member list:",
        outdated.command,
    )


def removals_first(member: MemberComparison, outside: Sequence[MemberComparison]) -> Fix:
    """Return nothing if the quorum can spare the member for a restart, or no removal helps."""
    entries = [each.entry for each in outside if each.entry and must_join(each)]
    if not entries or quorum_of(member.evidence).tolerance > 0:
        return Fix()
    return Fix(
        "It needs a restart, and the quorum cannot spare it. First remove what must rejoin anyway:",
        *(Command("member remove {}", each.name) for each in entries),
        "Then see the next step:",
        Command("doctor"),
    )


def restart_of(member: MemberComparison, changes: dict[str, str]) -> Fix:
    return restart_with(member.with_own_entry(changes), member.evidence, member.installed.name)
