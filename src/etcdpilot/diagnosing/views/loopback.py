"""Reports the working members whose loopback peer URLs keep members on other hosts out.

The member that fails is not the one that is wrong then, and no rejoin helps it.
"""

from collections.abc import Sequence

from etcdpilot.diagnosing.cluster_state import quorum_of
from etcdpilot.diagnosing.option_edits import restart_with
from etcdpilot.diagnosing.start_faults import entries_of
from etcdpilot.diagnosing.views.member import MemberViews
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.peer_urls import may_lead_to, urls_in
from etcdpilot.model.facts import Ailment, AilmentKind
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.sentences import clean, listed


def kept_out_by(member: MemberViews) -> list[MemberViews]:
    """Return the members on other hosts that cannot call this one at its listed peer URL."""
    urls = urls_in(*member.entry.peer_urls) if member.entry else ()
    if not (urls and member.state.works and all(each.is_loopback for each in urls)):
        return []
    outside = [each for each in member.remote_peers if not each.state.works]
    if len(entries_of(member.evidence)) == 1:  # it may be the one that has begun alone by mistake
        return [each for each in outside if each.value("initial-cluster-state") == "existing"]
    return outside


def loopback_finding(
    member: MemberViews, outside: Sequence[MemberViews], severity: Severity
) -> Finding:
    assert member.entry is not None
    names = listed(tuple(sorted(each.name for each in outside)))
    what = f"Its peer URL {member.entry.peer_urls[0]} is a loopback address, which {names} cannot reach from another host."
    why = "Members call each other at the URLs in the member list. Their options do not change it."
    remedy = way_to_real_address(member, outside)
    return Finding("CLU-028", severity, member.installed.name, clean(what), why, remedy)


def way_to_real_address(member: MemberViews, outside: Sequence[MemberViews]) -> Remedy:
    """Keep the loopback listener, which its neighbours call until the member list has changed."""
    name, url = member.installed.name, member.peer_url
    if url.is_loopback:
        return Remedy(
            "Let it listen for peers on an address that the other hosts reach. Then register that:",
            Command("member update {} HOST", name),
        )
    outdated = Ailment(AilmentKind.OLD_PEER_URL, name, str(url))
    update = outdated.command
    option = f"Also set `initial-advertise-peer-urls={url}`. That needs no restart."
    listens = any(may_lead_to(url, each) for each in member.urls("listen-peer-urls"))
    if listens and url.scheme == "http":
        return outdated.steps("Correct the member list", option)
    steps = Remedy()
    if url.scheme == "https":
        steps = Remedy(
            f"Go on only if its peer certificate has {url.host}, or the quorum is at risk."
        )
    unstarted = [x.entry for x in outside if x.entry and not x.entry.client_urls]
    if unstarted and quorum_of(member.evidence).tolerance == 0:
        return Remedy(
            "The quorum cannot spare it for this change. First remove what has never joined:",
            *(Command("member remove {}", as_hex(each.id)) for each in unstarted),
            "Then see the next step:",
            Command("doctor"),
        )
    if listens:
        return Remedy(steps, "Correct the member list:", update, option)
    changes = {
        "listen-peer-urls": f"{member.value('listen-peer-urls')},{member.listener_for(url)}",
        "initial-advertise-peer-urls": str(url),
    }
    if member.listener_for(url) != url:  # that includes the loopback address
        changes["listen-peer-urls"] = str(member.listener_for(url))
    restart = restart_with(changes, member.evidence, name)
    return Remedy(steps, restart.parts, "Then correct the member list:", update)
