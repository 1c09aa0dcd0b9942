"""What the user has to do on the hosts after the member list of an external cluster has changed."""

from collections.abc import Iterator, Mapping
from copy import replace
from typing import Any

from msgspec import Struct

from etcdpilot.console.findings.status_output import summary
from etcdpilot.console.shown_advice import shown
from etcdpilot.diagnosing.wording.option_edits import change_options
from etcdpilot.libs.identifiers import plain_hex
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.advice import Act, Remedy, instruct
from etcdpilot.model.reports.status import MemberRow, Status
from etcdpilot.model.spec.managers import PLAIN, Manager
from etcdpilot.model.state.installed import InstalledMember


def added_text(name: str, status: Status, steps: int) -> str:
    return next_step(name, status, steps) or f"{name} is a voting member already."


def replaced_text(name: str, status: Status, steps: int) -> str:
    return next_step(name, status, steps) or (
        f"{name} answers, so it is not replaced. To move it to another host, add a member with another name there,\n"
        f"and then remove {name}."
    )


def removed_text(name: str, status: Status, steps: int, manager: Manager = PLAIN) -> str:
    after = manager.after_removal(name).checked()  # by the plan that removed it
    if manager.owns_members:
        return shown(Remedy(summary(status), f"{manager.name} still knows the node.", after))
    return shown(Remedy(summary(status), after, client_urls(status)))


def promoted_text(status: Status, steps: int) -> str:
    return summary(status) if steps else "There is no learner."


def moved_text(name: str, status: Status, steps: int) -> str:
    row = row_of(status, name)
    if row is None:
        return ""
    url = ",".join(row.peer_urls)
    return shown(
        instruct(
            f"The other members look for {name} at {url} now. Unless it listens there already, restart it with:\n"
            f"    --initial-advertise-peer-urls={url}  --listen-peer-urls={url}\n"
            "Change its client URLs too, if they contain the old address.",
            Act.RESTART,
        )
    )


def row_of(status: Status, name: str) -> MemberRow | None:
    """`name` may also be an ID."""
    rows, number = status.members, plain_hex(name)
    return next(
        (row for row in rows if row.name == name or plain_hex(row.id or "") == number), None
    )


def client_urls(status: Status) -> str:
    urls = ",".join(url for row in status.members for url in row.client_urls)
    return f"Clients that use this cluster need its client URLs:\n    {urls}"


def next_step(name: str, status: Status, steps: int) -> str:
    """How to start the new member, if it does not run yet. Empty if nothing was done."""
    row = row_of(status, name)
    if row is None or row.state != "added":
        return f"{summary(status)}\n{client_urls(status)}" if steps else ""
    return start_text(newcomer(name, row, status))


def newcomer(name: str, row: MemberRow, status: Status) -> Newcomer:
    other = next(each for each in status.members if each.client_urls and each.peer_urls)
    peers = {each.name: each.peer_urls for each in status.members}
    return Newcomer(
        name,
        row.peer_urls[0],
        peers,
        other.client_urls[0],
        other.peer_urls[0],
        status.version or "",
        status.shared_options,
        status.installed,
    )


def start_documents(status: Status) -> list[dict[str, Any]]:
    """Make an event for each member that waits to be started by hand."""
    if not any(row.client_urls and row.peer_urls for row in status.members):
        return []
    added = (row for row in status.members if row.state == "added" and row.peer_urls)
    return [start_document(newcomer(row.name, row, status)) for row in added]


def start_document(new: Newcomer) -> dict[str, Any]:
    return {
        "event": "awaitsstart",
        "host": new.host,
        "version": new.version,
        "options": dict(options(new)),
    }


def start_text(new: Newcomer) -> str:
    again = "Once it is up, run the same command again to promote it."
    for member in new.installed:
        if member.files and new.peer_url in member.urls("initial-advertise-peer-urls"):
            joining = {key: x for key, x in options(new) if not key.endswith("-urls")}
            start = f"Start it with an empty data directory. {again}"
            return shown(Remedy(change_options(member, joining).advice, start))
    return "\n".join(["", *start_instructions(new), "", again])


class Newcomer(Struct, frozen=True):
    """A new member. `peers` has the peer URLs of all members by name, including its own.
    `client_url` and `other_peer_url` are those of another member: the new member uses the same
    scheme and ports."""

    name: str
    peer_url: str
    peers: Mapping[str, tuple[str, ...]]
    client_url: str
    other_peer_url: str
    version: str
    shared_options: tuple[tuple[str, str], ...] = ()
    installed: tuple[InstalledMember, ...] = ()  # its files may be among theirs

    @property
    def own_client_url(self) -> str:
        """The ports for clients and members differ by as much as those of the other member."""
        own, client = MemberUrl.parse(self.peer_url), MemberUrl.parse(self.client_url)
        port = own.port + client.port - MemberUrl.parse(self.other_peer_url).port
        return str(replace(client, host=own.host, port=port if 0 < port < 65536 else client.port))

    @property
    def host(self) -> str:
        return MemberUrl.parse(self.peer_url).host


def start_instructions(new: Newcomer) -> Iterator[str]:
    yield f"Start etcd {new.version} on {new.host}, with an empty data directory and these options:"
    yield ""
    yield from (f"    --{name}={value}" for name, value in options(new))
    files = list(certificates(new))
    if files:
        yield ""
        yield "It needs certificates from the same CAs as the other members:"
        yield from files


def options(new: Newcomer) -> Iterator[tuple[str, str]]:
    urls = ",".join(f"{name}={url}" for name in sorted(new.peers) for url in new.peers[name])
    yield "name", new.name
    yield "initial-cluster-state", "existing"
    yield "initial-cluster", urls
    yield "initial-advertise-peer-urls", new.peer_url
    yield "listen-peer-urls", listening(new.peer_url)
    yield "advertise-client-urls", new.own_client_url
    yield "listen-client-urls", listening(new.own_client_url)
    yield from new.shared_options


def listening(url: str) -> str:
    """The URL to listen on, which must not contain a name."""
    found = MemberUrl.parse(url)
    return str(found if is_address(found.host) else replace(found, host="0.0.0.0"))


def certificates(new: Newcomer) -> Iterator[str]:
    """The certificates that it needs, the names in them, and their options."""
    for what, url, prefix in (
        ("a peer certificate", new.peer_url, "peer-"),
        ("a server certificate", new.own_client_url, ""),
    ):
        if url.startswith("https:"):
            yield f"  {what}, valid for {new.host}:"
            yield f"    --{prefix}cert-file=…  --{prefix}key-file=…  --{prefix}trusted-ca-file=…  --{prefix}client-cert-auth"
