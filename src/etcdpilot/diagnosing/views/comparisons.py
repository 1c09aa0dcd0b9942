"""Finds the options of a member that another view contradicts."""

from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.diagnosing.cluster_state import is_on, quorum_of, statuses_of
from etcdpilot.diagnosing.views.member_mistakes import MemberComparison, Mistake
from etcdpilot.diagnosing.wording.option_edits import restart_with, target_of
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.code_names import CONFIGURATION_NOT_LOADED
from etcdpilot.model.edits import SwapEdit
from etcdpilot.model.etcd.etcd_option_table import OptionKind
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.etcd.peer_urls import may_lead_to, urls_in
from etcdpilot.model.facts import Ailment, AilmentKind, FindingFacts, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.reachability import PortReach
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.sentences import clean, listed
from etcdpilot.rendering.process_options import options_that_differ

PEER_URLS = ("initial-advertise-peer-urls", "listen-peer-urls")
CLIENT_URLS = ("advertise-client-urls", "listen-client-urls")

ADVERTISED = "initial-advertise-peer-urls"


def data_beside(member: MemberComparison) -> Iterator[Mistake]:
    """Report data next to an empty data directory. It may be an old copy, unless another view has
    its path."""
    own, usual = member.installed.data.rstrip("/"), member.agreed("data-dir")
    used = member.installed.data_on_host
    copies = (f"{own}.", f"{own}-", f"{own}_")
    folders = sorted(x for x in member.seen.data_folders - {own, *used} if not x.startswith(copies))
    is_empty = own not in member.seen.data_folders or StartFault.LOST_DATA in member.faults
    revisions = {each.revision for each in statuses_of(member.evidence).values()}
    if member.value("wal-dir") or member.installed.engine or (usual == own and revisions - {1}):
        return
    in_use = (member.seen.running or {}).get("data-dir")
    vouched = [x for x in folders if x in (usual, in_use, member.former("data-dir"))]
    if folders and ((is_empty and (vouched or not member.state.works)) or revisions == {1}):
        folder = (vouched or folders)[0]
        why = f"{own} has no keys, and there is data in {folder}"
        is_cause = is_empty or own.startswith(f"{folder}/")
        yield member.differs("data-dir", folder, why, is_cause=is_cause, is_guess=not vouched)
    elif is_empty and StartFault.PERMISSION in member.faults and not member.options.get("data-dir"):
        is_guess = not (usual or "").startswith("/")
        right = "/var/lib/etcd" if is_guess else usual
        yield member.differs("data-dir", right, f"etcd may not create {own}", is_guess=is_guess)


def wrong_urls(member: MemberComparison) -> Iterator[Mistake]:
    if not member.is_located or member.peer_url.host in member.seen.unresolved:
        return
    if not member.may_have(member.peer_url.host):
        yield from lost_address(member)
        return
    has_peers = member.first_peers or PEER_URLS[0] in member.options
    if has_peers and (member.fails or member.is_deaf_to_peers) and not member.has_moved_properly:
        yield from other_than(member.peer_url, member, *PEER_URLS)
    advertised, listeners = map(member.urls, CLIENT_URLS)
    is_local = [all(url.is_loopback for url in each) for each in (advertised, listeners)]
    is_half_local = is_local[0] != is_local[1] and not member.peer_url.is_loopback
    own = [url for url in advertised if member.may_have(url.host)]
    is_served = any(member.leads_to(url, each) for url in own for each in listeners)
    is_balanced = {each.urls(CLIENT_URLS[0]) for each in member.others} == {advertised}
    blocked = urls_in(*(url for x in member.evidence.members for url, _ in x.addresses.blocked))
    is_unreached = member.fails or (not own and set(advertised) <= set(blocked))
    is_suspect = is_unreached and not member.state.runs_in_vain and not is_served
    theirs = {x for each in member.others for x in each.seen.addresses} - member.seen.addresses
    is_suspect |= not own and any(url.host in theirs for url in advertised)
    if member.installed.engine and member.client_url.is_loopback:
        return  # that leads no client into a container
    if own and is_local[1] and is_behind_proxy(member):
        return
    if (is_half_local or is_suspect) and not (
        is_balanced and not own and advertised and not member.crash
    ):
        yield from other_than(member.client_url, member, *CLIENT_URLS)


def is_behind_proxy(member: MemberComparison) -> bool:
    """Tell whether something answers at the advertised URL of a member that listens on loopback."""
    listeners = (member.seen.running or {}).get("listen-client-urls")
    is_pending = member.installed.has_untried_files and listeners != member.value(CLIENT_URLS[1])
    if is_pending or member.installed.engine or not member.state.answers:
        return False  # the port of an engine accepts connections, also if it leads nowhere
    ports = (each for each in member.evidence.client_ports if each.member == member.name)
    return member.seen.has_proxy or any(each.reach is PortReach.OPEN for each in ports)


def lost_address(member: MemberComparison) -> Iterator[Mistake]:
    """Report it for a member that listens on all addresses. Otherwise its log tells."""
    old, new = member.peer_url.host, member.installed.host
    if member.fails and not member.crash and new in member.seen.addresses:
        for name in (PEER_URLS[0], CLIENT_URLS[0]):
            right = member.value(name).replace(f"//{old}:", f"//{new}:")
            yield member.differs(name, right, f"its host has the address {new}", is_guess=True)


def other_than(
    url: MemberUrl, member: MemberComparison, advertise: str, listen: str
) -> Iterator[Mistake]:
    why = f"by its other options, its host and its peers, the member is at {url}"
    listeners, engine = member.urls(listen), member.installed.engine
    if engine and any(x.port in engine.port_targets and not x.is_loopback for x in listeners):
        outer = (x for x in member.urls(advertise) if x.host not in engine.aliases)
        if any(each.port in {*engine.published} - {*engine.port_targets} for each in outer):
            return  # its engine forwards that port
    if not any(member.leads_to(url, each) for each in listeners):
        right = [str(replace(url, host="0.0.0.0"))]
        if (url.host in member.seen.addresses or url.is_loopback) and not member.installed.engine:
            local = (x for x in listeners if x.is_loopback and x.scheme == url.scheme)
            right = [str(each) for each in (url, *local) if each.port == url.port]
        yield member.differs(listen, ",".join(right), why)
    if not any(member.may_have(x.host) and member.leads_to(x, url) for x in member.urls(advertise)):
        yield member.differs(advertise, str(url), why)


def wrong_bootstrap(member: MemberComparison) -> Iterator[Mistake]:
    """Compare what only a first start reads. It decides the IDs in the data."""
    everyone, statuses = (member, *member.others), statuses_of(member.evidence).values()
    ids = {f"{x.cluster_id:x}" for x in statuses} | {x.data.cluster_id for x in everyone}
    is_new = member.fails and member.view.has_examination and not member.data.has_wal
    is_copy = any(each.name == member.installed.name for each in member.others)
    if member.name != member.installed.name and (is_new or is_copy):
        why = f"the members list this host as {member.name}"
        yield member.differs("name", member.name, why, is_guess="data-dir" not in member.options)
    is_discovered = any(member.value(f"discovery{x}") for x in ("", "-srv", "-endpoints"))
    is_split = len(ids - {""}) > 1 and member.installed.manager.can_be_adopted
    if is_discovered or not (is_new or is_split) or StartFault.LOST_DATA in member.faults:
        return
    if member.state.works and member.is_listed_elsewhere:
        return  # its first start is outdated, and only a rejoin brings the others in
    if member.value("initial-cluster-state") == "existing":
        if ids == {""} and member.crash and len(member.first_peers) == len(everyone):
            yield member.differs(
                "initial-cluster-state", "new", "no member has data", is_guess=True
            )
        return
    founders = (x for x in everyone if x.value("initial-cluster-state") != "existing")
    peers = {each.name: each.peer_url for each in founders if each.is_located}
    missing = [
        f"{name}={url}" for name, url in peers.items() if (name, url) not in member.first_peers
    ]
    if missing and (member.others or member.options.get("initial-cluster")):
        right = sorted(f"{name}={url}" for name, url in (dict(member.first_peers) | peers).items())
        yield member.differs("initial-cluster", ",".join(right), f"it lacks {', '.join(missing)}")
    tokens = sorted(each.value("initial-cluster-token") for each in everyone)
    token = max(tokens, key=tokens.count)
    if is_split and token != member.value("initial-cluster-token"):
        why = f"others have {token}, which has given them another cluster ID"
        yield member.differs("initial-cluster-token", token, why)


def unlike_the_others(member: MemberComparison) -> Iterator[Mistake]:
    """Report an option that all others have alike. A path may differ, if its file is there."""
    bad_files = [each.path for each in member.view.examination.bad_files]
    names = {name for each in (member, *member.others) for name in each.options} & BY_NAME.keys()
    for name in sorted(names - {"name", "data-dir", "wal-dir", "config-file"}):
        option, own, usual = BY_NAME[name], member.value(name), member.agreed(name)
        is_path = option.kind is OptionKind.PATH
        is_own = option.kind is OptionKind.URLS or (is_path and own and own not in bad_files)
        is_mapped = is_path and member.installed.engine  # to paths of the host
        if usual is None or option.bootstrap or is_own or is_mapped:
            continue
        if options_that_differ({name: own}, {name: usual}):
            is_cause = member.fails and is_path and bool(usual)
            why = f"the other members have {usual or 'no such option'}"
            yield member.differs(name, usual, why, is_cause=is_cause)


def wrong_key_pairs(member: MemberComparison) -> Iterator[Mistake]:
    """The certificate says who the member is, so the key follows it if it is there."""
    pairs = member.seen.key_pairs
    for names in (("cert-file", "key-file"), ("peer-cert-file", "peer-key-file")):
        own = tuple(map(member.installed.path, names))
        if own[::-1] in pairs and own not in pairs and own[1].endswith((".key", "-key.pem")):
            what = f"Its files are swapped: {own[0]} has the key of the certificate in {own[1]}."
            yield Mistake("CLU-070", what, "", edits=(SwapEdit(target_of(member.installed), own),))
            continue
        fitting = [x for x in pairs if x[0] in own] or [x for x in pairs if x[1] in own]
        for name, path in zip(names, fitting[0], strict=True) if len(fitting) == 1 else ():
            if path != member.installed.path(name):
                why = f"the files do not match: the key of {fitting[0][0]} is {fitting[0][1]}"
                is_misnamed = fitting[0][0].endswith((".key", "-key.pem"))  # better rename them
                yield member.differs(name, path, why, is_guess=is_misnamed)


def missing_ca(member: MemberComparison) -> Iterator[Mistake]:
    for side, other in (("", "peer-"), ("peer-", "")):
        name = f"{side}trusted-ca-file"
        is_needed = member.fails and is_on(member.options, f"{side}client-cert-auth")
        if is_needed and not member.value(name) and not member.agreed(name):
            why = f"`{side}client-cert-auth` needs a CA"
            right = member.former(name) or member.value(f"{other}trusted-ca-file")
            todo = f"Set `{name}` to the file of the CA that signs the certificates of its callers."
            yield member.differs(name, right, why, is_guess=not member.former(name), todo=todo)


def not_in_force(member: MemberComparison) -> Iterator[Mistake]:
    if member.seen.running is None:
        return
    changed = options_that_differ(member.options, member.seen.running)
    names = tuple(f"`{x}`" for x in changed if x in BY_NAME and "%" not in member.value(x))
    if names:
        what = f"The member runs with other values than its files have: {listed(names)}."
        why = "The files take effect at its next start, also at one that nobody has planned."
        is_cause = member.fails and any(name.endswith(("-urls", "-file")) for name in changed)
        yield Mistake(
            CONFIGURATION_NOT_LOADED, what, why, is_cause=is_cause, todo=leaving_its_url(member)
        )


def leaving_its_url(member: MemberComparison) -> Advice:
    """Warn of a restart after which its peers would call it in vain."""
    urls = urls_in(*member.entry.peer_urls) if member.entry and member.state.works else ()
    listeners = member.urls("listen-peer-urls")
    if not urls or any(member.leads_to(url, each) for url in urls for each in listeners):
        return ""
    risk = f"It would no longer listen at {urls[0]}, where its peers call it."
    return f"{risk} After each restart, correct the member list: " + Command("repair")


# Reports the working members whose loopback peer URLs keep members on other hosts out.
#
# The member that fails is not the one that is wrong then, and no rejoin helps it.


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
    if len(member.evidence.member_list) == 1:  # it may be the one that has begun alone by mistake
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
    names = listed(sorted(each.name for each in outside))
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
