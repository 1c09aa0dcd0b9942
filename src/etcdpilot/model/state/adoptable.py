"""What `adopt` finds on the hosts, and the exact `adopt` command for members that were found on
this machine, or with --host."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from copy import replace

from msgspec import Struct, field

from etcdpilot.model.addresses import MemberUrl, is_own_machine
from etcdpilot.model.advice import Advice, Command, Placeholder, Remedy
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.state.installed import InstalledMember

ANY_HOSTS = Placeholder("HOST…")


def with_hosts(advice: Advice, installed: Sequence[InstalledMember]) -> Advice:
    """Put the hosts into each `adopt HOST…`, and into a restore on them."""

    def filled(command: Command) -> Command:
        if command.verb == "restore" and command.words[-1] == ANY_HOSTS:
            return replace(command, words=(*command.words[:-1], ",".join(hosts_of(installed, ()))))
        if command.verb != "adopt" or command.arguments[:1] != (ANY_HOSTS,):
            return command
        words = hosts_of(installed, ())
        return replace(command, words=("adopt", *words, *command.arguments[1:]))

    return advice.replacing(filled) if isinstance(advice, Remedy) and installed else advice


def hosts_of(installed: Sequence[InstalledMember], listed: Iterable[Sequence[str]]) -> list[str]:
    """Those that were read, as the user has typed them. Then the others, with the same login."""
    own = [each.urls("initial-advertise-peer-urls") for each in installed]
    first = [
        (pair.partition("=")[2],) for each in installed for pair in each.urls("initial-cluster")
    ]
    others = [urls for urls in [*listed] or first if not any({*urls} & {*x} for x in own)]
    logins = [
        each.machine.login or HostArgument("", "", address_of(urls) or "localhost", 0)
        for each, urls in zip(installed, own, strict=True)
    ]
    addresses = (x for x in map(address_of, others) if x and not is_own_machine(x))
    logins += [replace(logins[0], host=each) for each in addresses]
    return [*dict.fromkeys(each.spelled for each in logins)]


def address_of(urls: Sequence[str]) -> str:
    with suppress(ValueError, IndexError):
        return MemberUrl.parse(urls[0]).host
    return ""


class SnapshotTimer(Struct, frozen=True):
    """Holds the settings in the units with which a member takes snapshots of itself."""

    directory: str
    keep: str  # as the script takes it: COUNT, or COUNT/SECONDS/MONTHS
    schedule: str  # empty if somebody has changed its times
    is_enabled: bool
    certificate: str = ""  # with which it logs in
    key: str = ""


class AdoptedCluster(Struct, frozen=True):
    """What the cluster file is written from. `ca_key`: its path, or empty. `api_servers`: members
    beside which the kubelet runs a kube-apiserver."""

    name: str
    cluster_id: str
    version: str
    members: tuple[InstalledMember, ...]
    ca_key: str = ""
    ca_key_here: bool = False  # a file on this machine
    identity: str = ""
    accept_new: bool = False
    api_servers: tuple[InstalledMember, ...] = ()
    member_ids: tuple[tuple[str, str], ...] = ()  # of the voters: name, hex ID
    ca_key_lost: bool = False  # and the certificates have expired, so a new CA is needed
    user: str = ""  # of etcd, if etcdpilot must log in with a password
    etcd_dir: str = ""
    separate: tuple[str, ...] = ()  # the cluster IDs, if the members are separate clusters
    certificate_names: Mapping[str, Sequence[str]] = field(default_factory=dict)  # SANs by member
    common_name: str = ""  # of all members' certificates
    unit_settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)  # by member
    timer: SnapshotTimer | None = None  # if etcdpilot has let its members take snapshots
