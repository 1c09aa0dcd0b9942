"""Compares a member's files, process and data with those of the others, to find mistakes.

Where these views disagree about its name or its URLs, their majority decides.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from copy import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any

from msgspec import Struct, field

from etcdpilot.diagnosing.cluster_state import is_on, standing
from etcdpilot.diagnosing.faults.start_faults import running_name
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.advice import Advice
from etcdpilot.model.edits import MemberEdit
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.etcd.etcd_values import why_not_meant
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS, urls_in
from etcdpilot.model.facts import Fix
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.member_state import Standing

if TYPE_CHECKING:
    from etcdpilot.lint.texts import LintFinding

# No option causes these.
OF_HOST = {StartFault.DISK_FULL, StartFault.DISK_FAILS, StartFault.SERVICE, StartFault.KILLED}
OF_HOST |= {StartFault.DATABASE, StartFault.WAL, StartFault.SNAPSHOT, StartFault.RELEASE}
OF_FILES = {StartFault.PERMISSION, StartFault.CERTIFICATE, StartFault.LOCKED}  # no URL does
LISTENING = ("listen-peer-urls", "listen-client-urls", "listen-metrics-urls")


class Mistake(Struct, frozen=True):
    """Describes one mistake in a member's configuration, and the changes of options that correct
    it.

    `is_cause`: it explains a failure. The edits of `linted` are made before the `changes`.
    """

    rule: str
    what: str
    why: str
    changes: Mapping[str, str | None] = field(default_factory=dict)
    is_cause: bool = True
    is_guess: bool = False
    linted: LintFinding | None = None
    todo: Advice | Fix = ""  # if no edit is known
    edits: tuple[MemberEdit, ...] = ()  # of whole files


class MemberComparison:
    """Holds one installed member's options, process, log and data, beside those of the others.

    Its properties say what the member's name and URLs should be, and whether it fails.
    """

    def __init__(
        self, installed: InstalledMember, view: MemberView, evidence: ClusterEvidence
    ) -> None:
        """Collect the views of one member. `acquainted` adds the other members afterwards."""
        self.installed, self.view, self.evidence = installed, view, evidence
        self.options, self.seen = installed.options, installed.seen
        self.data = view.data
        self.faults = {fault.fault for fault in view.faults}
        is_of_host = self.faults & OF_HOST and StartFault.OPTION not in self.faults
        self.crash = None if is_of_host else view.log.crash
        self.served = view.log.served_with
        self.others: list[MemberComparison] = []
        self.first_peers: list[tuple[str, MemberUrl]] = []  # of its `initial-cluster`
        for peer in installed.urls("initial-cluster"):
            name, _, text = peer.partition("=")
            self.first_peers += [(name, url) for url in urls_in(text)]

    def value(self, option: str) -> str:
        """Return the value of an option in the member's files, or else etcd's default, or ""."""
        return self.options.get(option) or BY_NAME[option].default or ""

    def urls(self, option: str) -> tuple[MemberUrl, ...]:
        """Return the URLs that an option has in the member's files, or by default."""
        return urls_in(self.value(option))

    @property
    def all_first_peers(self) -> list[tuple[str, MemberUrl]]:
        """Return the names and URLs in the `initial-cluster` of this member and of all others."""
        peers = list(self.first_peers)
        for other in self.others:
            peers += other.first_peers
        return peers

    @cached_property
    def state(self) -> Standing:
        """Return how this member does, or UNSEEN if no asked member has its name."""
        members = (x for x in self.evidence.members if x.name in (self.name, self.installed.name))
        member = min(members, key=lambda each: each.name != self.name, default=None)
        return standing(member, self.evidence) if member else Standing.UNSEEN

    @property
    def fails(self) -> bool:
        """Tell whether it has crashed, or runs and does not work. A stopped one does not fail."""
        runs = self.view.examination.runs is not False
        runs &= self.installed.engine is None or self.installed.engine.is_up
        if self.view.has_examination and not self.view.examination.is_examined:
            runs &= self.state.runs_in_vain  # it may be stopped or suspended
        return self.crash is not None or (runs and not self.state.answers)

    @property
    def may_have_crashed(self) -> bool:
        """Tell whether it does not work, and no log was read that could say why."""
        has_no_log = self.view.has_examination and isinstance(self.view.examination.log, Unknown)
        return has_no_log and not self.state.works

    @property
    def works_by_former_files(self) -> bool:
        """Tell whether it works with URLs that it has read before its files changed."""
        has_urls = self.seen.running is None or "listen-client-urls" in self.seen.running
        return bool(self.state.works) and self.installed.has_untried_files and has_urls

    @property
    def has_broken_unit(self) -> bool:
        """Tell whether systemd refuses its unit, so that etcd never sees the options."""
        failure = self.view.failure
        return failure is not None and failure.failure == "bad-setting"

    @property
    def is_deaf_to_peers(self) -> bool:
        """Tell whether it listens for peers only on loopback, although they call an address of its
        host.

        It may still work, through the calls that it makes.
        """
        is_local = all(url.is_loopback for url in self.urls("listen-peer-urls"))
        return is_local and bool(self.others) and self.peer_url.host in self.seen.addresses

    @property
    def unbound(self) -> str:
        """Return the address and port on which etcd has failed to listen."""
        failure = re.search(r"listen tcp (\S+): bind", self.crash.line if self.crash else "")
        return failure[1] if failure else ""

    def is_cured_by(self, mistakes: Sequence[Mistake]) -> bool:
        """Tell whether correcting these mistakes can end the error with which the member fails."""
        changes: dict[str, str | None] = {}
        for mistake in mistakes:
            changes |= mistake.changes
        linted = (x.linted.option.lower().replace("_", "-") for x in mistakes if x.linted)
        options = {*changes, *linted}
        if not (self.faults and options) or any(mistake.edits for mistake in mistakes):
            return True
        if self.has_broken_unit and any(each.is_cause and each.linted for each in mistakes):
            return True
        is_advertised = all(option.endswith("advertise-client-urls") for option in options)
        if is_advertised and self.crash and self.installed.engine:
            return StartFault.OPTION in self.faults
        if self.faults <= OF_HOST | OF_FILES:
            return not all(option.endswith(("-urls", "initial-cluster")) for option in options)
        if not self.unbound or options != changes.keys():
            return True
        listeners = urls_in(*(changes.get(each, self.value(each)) or "" for each in LISTENING))
        binds = sum(str(listener).endswith(f"//{self.unbound}") for listener in listeners)
        before = sum(self.value(each).count(f"//{self.unbound}") for each in LISTENING)
        return binds < before if before else not options.isdisjoint(LISTENING)

    @property
    def has_proven_files(self) -> bool:
        """Tell whether it works with just these options, and etcd can have ignored none.

        While another member is down, this one may only be between two crashes of the same kind.
        """
        if not all(other.state.works for other in self.others):
            return False
        if not self.state.answers or self.seen.running != self.options:
            return False
        if self.seen.next_start and self.seen.next_start.has_changed_files:
            return False
        if any("\nexport " in f"\n{file.text}" for file in self.installed.files):
            return False
        return all(
            name in BY_NAME and not BY_NAME[name].until and not why_not_meant(name, value)
            for name, value in self.options.items()
        )

    @cached_property
    def name(self) -> str:
        """Return the name that the members' `initial-cluster` give this host, or else its own."""
        names = {name for name, url in self.all_first_peers if url.host in self.seen.addresses}
        return names.pop() if len(names) == 1 else running_name(self.installed, self.evidence)

    @cached_property
    def peer_url(self) -> MemberUrl:
        """Return the peer URL that this member should have, by a vote of the places that state one.

        These are its data, its own option, and the `initial-cluster` of all members. Those lists
        are copies of each other, so together they have one vote.
        """
        votes = [*dict.fromkeys(url for name, url in self.all_first_peers if name == self.name)]
        votes += urls_in(*self.view.stored_urls)
        votes += urls_in(self.options.get("initial-advertise-peer-urls", ""))
        url = self.elected(votes, self.urls("listen-peer-urls"))
        is_stated = bool(votes) and url.is_loopback
        if is_stated and self.address and self.remote_peers:
            return replace(url, host=self.address)
        return url

    @cached_property
    def entry(self) -> MemberEntry | None:
        """Return the entry of the member list that has the name in this member's files, if any."""
        return next((x for x in self.evidence.member_list if x.name == self.installed.name), None)

    @cached_property
    def remote_peers(self) -> list[MemberComparison]:
        """Return the members on other hosts that it must meet, and cannot through loopback.

        They can if members on two hosts work with such URLs: then tunnels join the hosts.
        """
        tunnelled = set()
        for member in (self, *self.others):
            if not (member.entry and member.state.works):
                continue
            if all(url.is_loopback for url in urls_in(*member.entry.peer_urls)):
                tunnelled.add(member.installed.host)
        if len(tunnelled) > 1:
            return []
        remote = (other for other in self.others if other.installed.host != self.installed.host)
        return [each for each in remote if self.expects(each) or each.expects(self)]

    @property
    def is_listed_elsewhere(self) -> bool:
        """Tell whether `member update` has changed the peer URL of its first start."""
        first = {url for name, url in self.first_peers if name == self.installed.name}
        return bool(self.entry and first and first.isdisjoint(urls_in(*self.entry.peer_urls)))

    def first_peers_at(self, urls: str) -> str:
        """Return its `initial-cluster` with these peer URLs as its own."""
        name = self.installed.name
        others = (x for x in self.installed.urls("initial-cluster") if not x.startswith(f"{name}="))
        return ",".join(sorted((*others, *(f"{name}={url}" for url in urls.split(",")))))

    def with_own_entry(self, changes: Mapping[str, str | None]) -> dict[str, str | None]:
        """Return the changes, plus one of `initial-cluster` if they change the member's peer URL.

        etcd demands that the two agree.
        """
        option = "initial-advertise-peer-urls"
        own = {url for name, url in self.first_peers if name == self.installed.name == self.name}
        urls = changes.get(option)
        if urls and own and own == set(self.urls(option)):
            return {"initial-cluster": self.first_peers_at(urls), **changes}
        return dict(changes)

    def expects(self, other: MemberComparison) -> bool:
        """Tell whether this member's `initial-cluster` names that other member."""
        name = other.installed.name
        return name != self.installed.name and name in dict(self.first_peers)

    @property
    def uses_host_network(self) -> bool:
        """Tell whether it runs outside a container, or in one without an address of its own."""
        return self.installed.engine is None or self.installed.engine.address is None

    @property
    def address(self) -> str:
        """Return the address at which other hosts can call it, if there is no doubt about it."""
        host = self.installed.host
        if self.installed.engine:  # the addresses of its host were not read
            return host if self.uses_host_network and is_address(host) else ""
        if len(self.seen.addresses) == 1:
            return min(self.seen.addresses)
        return host if host in self.seen.addresses else ""

    def listener_for(self, url: MemberUrl) -> MemberUrl:
        """Return the URL on which to listen for this advertised one: with 0.0.0.0 for a foreign
        host.

        etcd binds only addresses that its host has.
        """
        return url if url.host in self.seen.addresses else replace(url, host="0.0.0.0")

    @property
    def has_moved_properly(self) -> bool:
        """Tell whether it listens where the member list has it, unlike at its first start."""
        listed_urls = self.entry.peer_urls if self.entry else self.view.stored_urls
        listeners = () if self.crash else self.urls("listen-peer-urls")
        for url in urls_in(*listed_urls):
            has_moved = url != self.peer_url and url.scheme == self.peer_url.scheme
            is_own = url.host in self.seen.addresses
            if has_moved and is_own and any(self.leads_to(url, listener) for listener in listeners):
                return True
        return False

    @property
    def is_located(self) -> bool:
        """Tell whether `peer_url` rests on a readable value, not just on the loopback default."""
        return bool(self.urls("initial-advertise-peer-urls")) or not self.peer_url.is_loopback

    @property
    def client_port(self) -> int:
        """Return the client port of its options, which its clients know. If they disagree, 2379
        wins.
        """
        names = ("listen-client-urls", "advertise-client-urls")
        urls = urls_in(*(self.options.get(name, "") for name in names))
        ports = [url.port for url in urls if url.port != self.peer_url.port]
        return ports[0] if ports and 2379 not in ports else 2379

    @property
    def client_url(self) -> MemberUrl:
        """Return the client URL it should advertise, by a vote of its options and the others'."""
        is_secure = self.value("cert-file") or is_on(self.options, "auto-tls")
        usual = MemberUrl("https" if is_secure else "http", self.peer_url.host, self.client_port)
        listeners = self.urls("listen-client-urls")
        votes = [
            *self.urls("advertise-client-urls"),
            *urls_in(self.agreed("advertise-client-urls") or ""),
        ]
        listening = set()
        for listener in listeners:
            is_wildcard = listener.host in EVERY_ADDRESS
            listening.add(replace(listener, host=usual.host) if is_wildcard else listener)
        votes += listening
        return self.elected([usual, *votes], ())

    def elected(self, votes: list[MemberUrl], listeners: Iterable[MemberUrl]) -> MemberUrl:
        """Choose the most plausible of these URLs for the member, or etcd's default peer URL if
        none.

        First counts whether its host may have the address, and that it is not loopback. Then the
        votes count, with one more for a URL that leads to one of the `listeners`.
        """

        def rank(url: MemberUrl) -> tuple[bool, bool, bool, int, bool]:
            """Return a sort key that is higher for a URL which is more likely this member's."""
            is_served = any(self.leads_to(url, listener) for listener in listeners)
            count = votes.count(url) + is_served
            return (
                self.may_have(url.host),
                not url.is_loopback,
                bool(self.installed.engine) and url.host in self.seen.addresses,
                count,
                url.host in self.seen.addresses,
            )

        return max(votes, key=rank, default=MemberUrl("http", "localhost", 2380))

    def may_have(self, host: str) -> bool:
        """Tell whether this host name or address may lead to the member's machine.

        An address of another network may be forwarded to it. A neighbour in its own network is not.
        """
        networks = {address.rpartition(".")[0] for address in self.seen.addresses if "." in address}
        is_beside = host.rpartition(".")[0] in networks and host not in self.seen.addresses
        return not is_beside and host not in (*self.seen.unresolved, *EVERY_ADDRESS)

    def leads_to(self, url: MemberUrl, listener: MemberUrl) -> bool:
        """Tell whether a connection to `url` can arrive at this listening URL of the member."""
        if (url.scheme, url.port) != (listener.scheme, listener.port):
            return False
        if listener.host in (url.host, *EVERY_ADDRESS):
            return True
        if url.is_loopback or listener.is_loopback:
            return url.is_loopback and listener.is_loopback
        return url.host not in self.seen.addresses and self.may_have(listener.host)

    def agreed(self, option: str) -> str | None:
        """Return the value of an option that at least two other members, and all of them, agree on.

        Values that differ only in each member's name and address agree, and get this member's.
        """
        values = {other.value(option) for other in self.others}
        if len(values) > 1:
            values = {
                other.value(option)
                .replace(other.peer_url.host, self.peer_url.host)
                .replace(other.name, self.name)
                for other in self.others
            }
        return values.pop() if len(values) == 1 < len(self.others) else None

    def former(self, option: str) -> str | None:
        """Return the value of an option with which it has last served, by its log. None if not
        known.
        """
        return self.served.get(option, "" if "listen-client-urls" in self.served else None)

    def differs(self, option: str, right: str | None, why: str, **traits: Any) -> Mistake:
        """Make the mistake that an option should have the value `right`, or be unset, because of
        `why`.
        """
        value = self.options.get(option) or "not set"
        what = f"`{option}` is {value}, but {why}."
        return Mistake("CLU-070", what, "", {option: right or None}, **traits)


def acquainted(members: list[MemberComparison]) -> list[MemberComparison]:
    """Link each member's comparison with those of all the others, and return them."""
    for member in members:
        member.others = [each for each in members if each is not member]
    return members
