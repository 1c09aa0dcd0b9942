"""What lines in etcd's log mean. Each pattern was seen from a real etcd 3.4 to 3.7."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from enum import Enum, auto

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.reports.starts import StartFault


class Outlook(Enum):
    LASTS = auto()
    PASSES = auto()  # the member waits for another program, and continues by itself
    DEPENDS_ON_DNS = auto()  # it lasts, unless the name is new
    HIDES_ANOTHER = auto()  # a handshake failed; certificates or other logs may tell why


@dataclass(frozen=True, slots=True)
class Cause:
    """What a line in etcd's log means: `sentence` for messages, `todo` for the documentation.

    In a sentence {0} is the line, {1} the first group of the pattern.
    """

    pattern: str
    sentence: str
    todo: Advice
    outlook: Outlook = Outlook.LASTS
    fault: StartFault = StartFault.OTHER
    needs_cluster_file: bool = False  # `todo` is an edit of it, without a command


def for_member(todo: Advice, name: str) -> Advice:
    """The `todo` of a cause, for the member whose log has it."""
    own = Command("member replace {}", plain_name(name))
    general = Command("member replace NAME")
    return todo and Remedy(todo).replacing(lambda each: own if each == general else each)


@dataclass(frozen=True, slots=True)
class FoundCause:
    """Why a member does not work. `sentence` has no full stop, and is empty if nothing is known."""

    sentence: str = ""
    todo: Advice = ""
    outlook: Outlook = Outlook.LASTS
    fault: StartFault = StartFault.OTHER
    values: tuple[str, ...] = ()  # the groups of the pattern
    needs_cluster_file: bool = False


CHECK_SERVICE = (
    "Check that the hosts reach the discovery service. The members try again until it answers."
)
CHECK_DNS = "Run " + Command("dns check") + ", and correct the records that it names."
NEW_TOKEN = (
    "Make a new token (see "
    + Command("discovery new --help")
    + "), and write it into `bootstrap.discovery` of the cluster file."
)
APPLY = "Run " + Command("apply") + ": it writes the right files."
REPLACE = "Replace the member with an empty one: " + Command("member replace NAME") + "."
DAMAGED = (
    "If the other members have a quorum, replace the member: "
    + Command("member replace NAME")
    + ". Otherwise salvage the data: "
    + Command("recover data")
    + "."
)
DAMAGES = (StartFault.DATABASE, StartFault.WAL, StartFault.SNAPSHOT)
OPTIONS = "Correct `etcd.options` in the cluster file, then run " + Command("apply") + "."

CAUSES = (
    Cause(
        r"discovery server.*(?:x509|tls): ",
        "it does not trust the certificate of the discovery service; it tries again",
        "etcd accepts the discovery service only if the operating system of the member's host trusts its CA. Add "
        "the CA certificate of the discovery service to the trusted certificates of the system on every host.",
        Outlook.PASSES,
    ),
    Cause(
        r"failed to get from discovery server|error connecting to \S+?, retrying",
        "the discovery service does not answer; it tries again",
        CHECK_SERVICE,
        Outlook.PASSES,
    ),
    Cause(
        r"failed to get cluster size from discovery service",
        "the discovery service does not answer; it tries again",
        CHECK_SERVICE,
        Outlook.PASSES,
    ),
    Cause(
        r"bind: address already in use",
        "its port is taken by another program: {0}",
        "Stop the other program, or give the member other ports in the cluster file.",
        needs_cluster_file=True,
        fault=StartFault.PORT,
    ),
    Cause(
        r"listen tcp (\S+): bind: cannot assign requested address",
        "its host does not have the address {1}",
        "Correct `address` of the member in the cluster file.",
        needs_cluster_file=True,
        fault=StartFault.OPTION,
    ),
    Cause(
        r"x509: certificate is valid for (.+?), not ([^\s\"]+)",
        "a certificate names {1} and not {2}",
        "The certificate of the member at the other end of the connection lacks a name. In the message, this "
        "name follows `not`. Add it to `extra-names` of the member at the other end, then run "
        + Command("apply")
        + ".",
    ),
    Cause(
        r"certificate has expired or is not yet valid",
        "a certificate has expired or is not valid yet",
        "Run "
        + Command("pki renew")
        + ". If nothing answers any more: "
        + Command("pki rescue")
        + ". Also check the clocks of the hosts.",
    ),
    Cause(
        r"certificate signed by unknown authority",
        "a peer shows a certificate of another CA",
        Command("pki status")
        + " shows which certificate it is. "
        + Command("apply")
        + " writes the right one.",
    ),
    Cause(
        r"private key does not match public key|private key type does not match",
        "its key does not belong to its certificate",
        APPLY,
        fault=StartFault.CERTIFICATE,
    ),
    Cause(
        r"tls: failed to find any PEM data|tls: failed to parse|x509: malformed|tls: found a certificate rather"
        r"|tls: failed to find .*PEM",
        "a file of its certificates or keys is empty or damaged",
        APPLY,
        fault=StartFault.CERTIFICATE,
    ),
    Cause(
        r"remote error: tls: (?:bad|unknown) certificate",
        "a peer or client was refused: the other end does not accept its certificate",
        Command("pki status") + " shows which certificate is wrong, and why.",
        Outlook.HIDES_ANOTHER,
    ),
    Cause(
        r"no space left on device|disk quota exceeded",
        "its disk is full",
        "Free space on the disk of the data directory. If only etcd's own quota is used up: "
        + Command("recover nospace")
        + ".",
        fault=StartFault.DISK_FULL,
    ),
    Cause(
        r"permission denied",
        "it may not read or write one of its files: {0}",
        "Run "
        + Command("apply")
        + ". If you have created the file yourself, change its owner to the user that etcd runs as.",
        fault=StartFault.PERMISSION,
    ),
    Cause(
        r"expected IP in URL for binding \((.+?)\)",
        "it cannot listen on {1}, which is a name and not an address",
        "Write IP addresses into the `listen-…-urls` of the member.",
        fault=StartFault.OPTION,
    ),
    Cause(
        r"member count is unequal|unmatched member while checking PeerURLs|PeerURLs: no match found",
        "its list of members differs from the cluster's",
        APPLY,
        fault=StartFault.MEMBER_LIST,
    ),
    Cause(
        r"discovery: size key (?:is bad|not found)",
        "its discovery token has no valid size; make a new token",
        NEW_TOKEN,
    ),
    Cause(
        r"100: Key not found",
        "the discovery service does not know its token; make a new one",
        NEW_TOKEN,
    ),
    Cause(
        r"discovery: found duplicate id|has previously registered with discovery",
        "it is already registered under its discovery token, but has no data",
        "Run " + Command("apply") + " again: it starts the members without the discovery service.",
    ),
    Cause(
        r"found duplicate name|member with duplicated name",
        "two members with the same name are registered under its discovery token",
        "Give every member its own name. " + NEW_TOKEN,
    ),
    Cause(
        r"discovery: cluster is full|cluster is full",
        "the cluster of its discovery token is full",
        "Add the member to the running cluster: " + Command("member add NAME HOST") + ".",
    ),
    Cause(
        r"bad discovery endpoint",
        "there is no discovery service at its discovery URL",
        "Correct `bootstrap.discovery.url` in the cluster file.",
        needs_cluster_file=True,
    ),
    Cause(
        r"cannot find local etcd member \\?\"(\S+?)\\?\" in SRV",
        "no SRV record leads to {1}",
        CHECK_DNS,
    ),
    Cause(
        r"error querying DNS SRV records for (\S+)",
        "there is no SRV record {1}",
        CHECK_DNS,
    ),
    Cause(
        r"scheme mismatch with expected peer",
        "an SRV record has the wrong scheme",
        CHECK_DNS,
    ),
    Cause(
        r"etcdpilot-keeps-this-member-down-because-it-has-lost-its-data",
        "its volume has no data, although it has run before, so etcdpilot keeps it down",
        REPLACE,
        fault=StartFault.LOST_DATA,
    ),
    Cause(
        r"has already been bootstrapped",
        "the cluster already has this member, but the data of the member is gone",
        REPLACE,
        fault=StartFault.LOST_DATA,
    ),
    Cause(
        r"couldn't find local name \"(.+?)\"",
        "{1} is not in its initial cluster",
        APPLY,
        fault=StartFault.OPTION,
    ),
    Cause(
        r"--initial-cluster has (.+?) but missing from --initial-advertise-peer-urls",
        "its peer URLs do not match: {1}",
        APPLY,
        fault=StartFault.OPTION,
    ),
    Cause(
        r"cluster ID mismatch",
        "it holds the data of another cluster",
        "If you do not need the member's data, replace the member with an empty one: "
        + Command("member replace NAME")
        + ".",
        fault=StartFault.OTHER_CLUSTER,
    ),
    Cause(
        r"invalid value \\?\"(.+?)\\?\" for (?:flag -|)(\S+?):",
        "{1} is not a valid value of {2}",
        OPTIONS,
        fault=StartFault.OPTION,
    ),
    Cause(
        r"rejected connection",
        "a peer or client was refused: {0}",
        Command("pki status")
        + " shows whether a certificate is wrong. Otherwise look at the log of the member that was refused.",
        Outlook.HIDES_ANOTHER,
    ),
    Cause(
        r"flag provided but not defined: -+(\S+)",
        "this etcd does not have the option {1}",
        OPTIONS,
        fault=StartFault.OPTION,
    ),
    Cause(
        r"conflicting environment variable \"(\S+)\"",
        "{1} is set in the environment and as a flag",
        "Remove it from the environment file that you wrote yourself.",
        fault=StartFault.OPTION,
    ),
    Cause(
        r"permanently removed from the cluster|removed self from cluster|I've been removed",
        "it was removed from the cluster",
        REPLACE,
        fault=StartFault.REMOVED,
    ),
    Cause(
        r"incompatible with current running cluster",
        "its version does not work with that of the cluster",
        "Run "
        + Command("upgrade VERSION")
        + ". It upgrades one minor release at a time by itself.",
        fault=StartFault.RELEASE,
    ),
    Cause(
        r"lookup (\S+).*(?:no such host|server misbehaving)",
        "the name {1} does not resolve",
        "Correct the name in the cluster file, or the DNS of the host.",
        Outlook.DEPENDS_ON_DNS,
        needs_cluster_file=True,
    ),
    Cause(
        r"too many open files|file descriptor limit",
        "its limit of open files is too low",
        "Raise the limit in the cluster file: `hosts.service.settings: {LimitNOFILE: 65536}`.",
        needs_cluster_file=True,
    ),
    Cause(
        r"tocommit\(",
        "it has lost its data, or has older data than it had acknowledged",
        REPLACE,
        fault=StartFault.LOST_DATA,
    ),
    Cause(
        r"walpb: crc mismatch|wal: crc mismatch|cannot use none as id|wal: max entry size limit|wal: file not found"
        r"|wal: conflicting metadata|wal: snapshot not found|wal: slice bounds out of range|failed to read WAL"
        r"|read wal error|proto: Record: |for field Type|state.commit .* is out of range",
        "its WAL is damaged",
        DAMAGED,
        fault=StartFault.WAL,
    ),
    Cause(
        r"snap: crc mismatch|snap: empty snapshot|failed to recover from snapshot|recovered store from snapshot error",
        "its snapshot file is damaged",
        DAMAGED,
        fault=StartFault.SNAPSHOT,
    ),
    Cause(
        r"freepages: failed to get all reachable pages|Page expected to be|invalid database|signal SIGBUS"
        r"|file size too small|failed to unmarshal mvccpb.KeyValue|cannot unmarshal event|found data inconsistency",
        "its database is damaged",
        DAMAGED,
        fault=StartFault.DATABASE,
    ),
    Cause(
        r"failed to recover v3 backend from snapshot|snapshot file doesn't exist",
        "its database is damaged: it is older than its last raft snapshot",
        DAMAGED,
        fault=StartFault.DATABASE,
    ),
    Cause(
        r"invalid downgrade|cluster cannot be downgraded|version \S+ is not supported",
        "its data was written by a newer release of etcd",
        "Set the newer release in `etcd.version` of the cluster file again, then run "
        + Command("apply")
        + ".",
        fault=StartFault.RELEASE,
    ),
    Cause(
        r"detected disallowed custom content in v2store|illegal v2store content",
        "it has keys of the v2 API, with which etcd 3.6 and later do not start",
        "Go back to etcd 3.5. Before the next upgrade, copy the v2 keys that you need, and delete them.",
    ),
    Cause(
        r"input/output error|read-only file system|structure needs cleaning",
        "its disk fails, or is mounted read-only",
        "Read the kernel's log on its host, and repair the file system. If the disk is lost: "
        + Command("member replace NAME")
        + ".",
        fault=StartFault.DISK_FAILS,
    ),
    Cause(
        r"file already locked|db file is flocked|another etcd process is using",
        "another process has locked its data directory",
        "Stop the other etcd that uses this directory.",
        fault=StartFault.LOCKED,
    ),
    Cause(
        r"Failed at step (\S+) spawning|Failed to load environment files",
        "systemd cannot run it: its binary, its user, its directory or its environment file is missing",
        APPLY,
        fault=StartFault.SERVICE,
    ),
    Cause(
        r"oom-kill|runtime: out of memory|cannot allocate memory",
        "it ran out of memory",
        "Give its host or its service more memory, then run " + Command("apply") + ".",
        fault=StartFault.KILLED,
    ),
    Cause(
        r"failed to verify flags|error verifying flags|flag needs an argument|invalid boolean value|bad flag syntax"
        r"|must be provided for client url|KeyFile and CertFile must both be present|failed to list data directory"
        r"|error listing data dir",
        "it does not accept its options: {0}",
        OPTIONS,
        fault=StartFault.OPTION,
    ),
    Cause(
        r"open (\S+): no such file or directory",
        "its file {1} is missing",
        APPLY,
        fault=StartFault.CERTIFICATE,
    ),
    Cause(
        r"etcdpilot (?:does not let \S+ start|keeps \S+ from starting): (.+?)(?:\. Without its own data|$)",
        "{1}",
        "etcdpilot did not let the member start with this data. The reason is in the log of the member. "
        + REPLACE,
    ),
)


LONGEST = 4000  # a host that was taken over could write lines that take minutes to search
SYSTEMD = re.compile(
    r"(Starting|Started|Stopping|Stopped|Failed to start) |\S+\.service: |See user logs"
)


def etcds_own(lines: Iterable[str]) -> list[str]:
    """The lines that etcd wrote itself. Those of systemd do not contain the reason of a failure."""
    return [line for line in lines if line.strip() and not SYSTEMD.match(line)]


def cause_in(lines: Iterable[str]) -> str:
    """What the last known line means, as a sentence without its full stop; empty without one."""
    return explained(lines).sentence


def explained(lines: Iterable[str]) -> FoundCause:
    """The same, and what to do about it."""
    for line in reversed(list(lines)):
        words = words_of(line)[:LONGEST]
        for cause in CAUSES:
            if found := re.search(cause.pattern, words):
                sentence = cause.sentence.format(words, *found.groups())
                values = tuple(filter(None, found.groups()))
                return FoundCause(
                    sentence,
                    cause.todo,
                    cause.outlook,
                    cause.fault,
                    values,
                    cause.needs_cluster_file,
                )
    return FoundCause()


def words_of(line: str, *, with_path: bool = False) -> str:
    """The message and the error of a line; etcd logs JSON from 3.5 on."""
    try:
        entry = json.loads(line[line.index("{") :])
    except (ValueError, RecursionError):
        return line
    if not isinstance(entry, dict):
        return line
    keys = ("msg", "path", "error") if with_path else ("msg", "error")
    return ": ".join(str(entry[key]) for key in keys if entry.get(key)) or line
