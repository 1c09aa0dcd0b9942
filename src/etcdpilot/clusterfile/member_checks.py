"""Checks members, their URLs, and values that two members cannot share."""

from collections.abc import Iterator

from msgspec.structs import asdict

from etcdpilot.clusterfile import schema
from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.clusterfile.file_problems import Path, Report
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS
from etcdpilot.model.spec.cluster_spec import UNREAD_ADDRESS, HostKind, MemberSpec

ValidMembers = list[tuple[int, MemberSpec]]
URL_KEYS = (
    "listen_client_urls",
    "listen_peer_urls",
    "advertise_client_urls",
    "advertise_peer_urls",
)
TEMPORARY_DIRECTORIES = ("/tmp/", "/var/tmp/", "/run/", "/dev/shm/")


def check_member(
    section: schema.MemberSection, draft: ClusterDraft, place: int, report: Report
) -> None:
    member = draft.members[place]
    path, local = ("members", place), draft.kind is HostKind.LOCAL
    if draft.kind not in (HostKind.LOCAL, HostKind.KUBERNETES) and not section.host:
        report.error(
            (*path, "host"), "is missing; write the name or address that SSH reaches it at"
        )
    if section.address and section.interface:
        report.error(
            (*path, "interface"), "the member has an address already; keep address or interface"
        )
    if local and section.interface:
        report.error(
            (*path, "interface"),
            "is only for hosts over SSH; for local members use address:, or remove it",
        )
    check_urls(draft, path, member, report)
    check_paths(path, member, local, report)


def check_paths(path: Path, member: MemberSpec, local: bool, report: Report) -> None:
    """The data directory is renamed as a whole when a member is replaced, so it must not contain
    anything else."""
    paths = asdict(member.paths)
    data = member.paths.data
    others = {
        "config": "paths.config",
        "bin": "paths.bin",
        "tls": "tls.directory",
        "env_file": "service.env-file",
    }
    for key, value in others.items():
        if paths[key] == data or paths[key].startswith(f"{data}/"):
            report.error(
                (*path, "paths", "data"),
                f"{value} ({paths[key]}) lies inside the data directory {data}",
            )
    if wal := member.paths.wal:
        inside = [key for key in (*others, "data") if f"{paths[key]}/".startswith(f"{wal}/")]
        if local:
            report.error((*path, "paths", "wal"), "is only for hosts over SSH; remove it")
        elif inside or f"{wal}/".startswith(f"{data}/member/"):
            report.error(
                (*path, "paths", "wal"),
                f"{wal} must be a directory of its own, because etcd replaces it; choose another one",
            )
    if data.startswith(TEMPORARY_DIRECTORIES) and not local:
        report.warn(
            (*path, "paths", "data"),
            f"{data} is emptied when the machine restarts, or after some time; choose another directory",
        )


def check_members_differ(draft: ClusterDraft, valid_members: ValidMembers, report: Report) -> None:
    """Check for values that members must not share. `valid_members`: those without invalid values,
    with their positions."""
    owner: dict[tuple[str | int, str], int] = {}
    for place, member in valid_members:
        for inner, value, sentence in own_values(member, draft):
            first = owner.setdefault((inner[0], value), place)
            if first != place:
                problem = sentence.format(f"members[{first}]", value)
                report.error(("members", place, *inner), problem)
    check_ports(draft, valid_members, report)


def own_values(member: MemberSpec, draft: ClusterDraft) -> Iterator[tuple[Path, str, str]]:
    """Yield what must belong to one member only, with the problem to report at the second one."""
    yield ("name",), member.name, "is also the name of {0}; each member needs its own name"
    for key in ("advertise-peer-urls", "advertise-client-urls"):
        for place, url in enumerate(getattr(member, key.replace("-", "_"))):
            yield (key, place), url, "{1} is also used by {0}; each member needs its own"
    if draft.kind is HostKind.LOCAL:
        yield ("paths", "data"), member.paths.data, "{1} is also the data directory of {0}"
    else:
        yield ("host",), machine(member), "is also the host of {0}; each member needs its own"


def machine(member: MemberSpec) -> str:
    """What SSH connects to. Several hosts can have the same address, but different ports or jump
    hosts."""
    return f"{member.host.lower()} {member.ssh.port} {member.ssh.jump}"


def check_ports(draft: ClusterDraft, valid_members: ValidMembers, report: Report) -> None:
    """Listeners must not share an address and a port. On hosts, this concerns the listeners of one
    member; on this machine, those of all members."""
    taken: list[tuple[int, MemberUrl]] = []
    for place, member in valid_members:
        if draft.kind is not HostKind.LOCAL:
            taken.clear()
        for key in ("listen-peer-urls", "listen-client-urls"):
            for inner, text in enumerate(getattr(member, key.replace("-", "_"))):
                url = MemberUrl.parse(text)
                if other := next(
                    (f"members[{owner}]" for owner, one in taken if clash(one, url)), ""
                ):
                    problem = f"{text} is already used by {other}; choose another port"
                    report.error(("members", place, key, inner), problem)
                taken.append((place, url))


def check_urls(draft: ClusterDraft, path: Path, member: MemberSpec, report: Report) -> None:
    encrypted = draft.encrypted
    for key in URL_KEYS:
        for place, text in enumerate(getattr(member, key)):
            if why := url_problem(key, MemberUrl.parse(text), encrypted):
                report.error((*path, key.replace("_", "-"), place), f"{text} {why}")
    if not encrypted and any(
        not MemberUrl.parse(url).is_loopback for url in member.listen_client_urls
    ):
        report.warn(
            ("tls", "mode"),
            "every client that can reach these members can read and write all data; use mutual to require certificates",
        )
    loopback = {MemberUrl.parse(url).is_loopback for url in member.advertise_client_urls}
    peers_are_local = all(MemberUrl.parse(url).is_loopback for url in member.advertise_peer_urls)
    if draft.kind is HostKind.SSH and True in loopback and not peers_are_local:
        problem = "is a loopback address, which only clients on the same host can use; write the address of the host"
        report.error((*path, "advertise-client-urls"), problem)


def url_problem(key: str, url: MemberUrl, encrypted: bool) -> str:
    # etcd: `expected IP in URL for binding`, exit 1. localhost is the one name that it resolves
    # itself.
    can_bind = is_address(url.host) or url.host == "localhost" or url.host.endswith(UNREAD_ADDRESS)
    if key.startswith("listen") and not can_bind:
        return "contains a name, but etcd listens on IP addresses only; write the address, 0.0.0.0 or [::]"
    if key.startswith("advertise") and url.host in EVERY_ADDRESS:
        return "is not an address to connect to; write the address of the host"
    if url.scheme != "http":
        return "" if encrypted else "needs certificates, but tls.mode is off; write http"
    if encrypted and key != "listen_client_urls":
        return "is not encrypted while tls.mode is mutual; write https"
    if encrypted and not url.is_loopback:
        return "would allow access without a certificate; write https, or set tls.mode to off"
    return ""


def clash(one: MemberUrl, other: MemberUrl) -> bool:
    """Whether one machine cannot have both listeners."""
    return one.port == other.port and (
        one.host == other.host or {one.host, other.host} & set(EVERY_ADDRESS) != set()
    )
