"""Releases of etcd that should not be used, and why. Source: etcd's changelogs and security
advisories up to `CHECKED_ON`.

New clusters with a bad release get a warning, because users may need to rebuild an existing one.
Upgrades to a bad release are refused. Releases that are newer than this table may be used, but
`doctor` reports them as unknown.
"""

from datetime import date, timedelta

from msgspec import Struct

from etcdpilot.model.etcd.versions import PATTERN, Version

Line = tuple[int, int]
CHECKED_ON = date(2026, 12, 28)
FRESH_FOR = timedelta(days=45)  # etcd publishes patches about once a month
NEVER = 10_000  # as `fixed`: the line ended with this bug


class Flaw(Struct, frozen=True):
    """A bug in the releases of one line, from patch `since` to the one before `fixed`."""

    line: Line
    since: int
    fixed: int
    what: str
    harms_data: bool = False  # acknowledged writes can be lost, or members can come to differ

    def touches(self, version: Version) -> bool:
        return version.line == self.line and self.since <= version.patch < self.fixed

    def __str__(self) -> str:
        if self.fixed == NEVER:
            return f"{Version(*self.line, self.since)} and all later {self.line[0]}.{self.line[1]}: {self.what}"
        first, last = Version(*self.line, self.since), Version(*self.line, self.fixed - 1)
        return f"{first}: {self.what}" if first == last else f"{first} to {last}: {self.what}"


OLDEST_LINE: Line = (3, 4)
OLDEST_TO_UPGRADE: Line = (3, 1)
# The last releases of lines that are only used on the way to a newer one.
LAST_OF_OLD = {(3, 1): Version(3, 1, 20), (3, 2): Version(3, 2, 32), (3, 3): Version(3, 3, 27)}

# The last patch of a line that is no longer maintained.
ENDED = {(3, 4): ("June 2026", Version(3, 4, 45))}

# The newest patch of each line on `CHECKED_ON`. The tests run those of the maintained lines.
# Every older patch has a flaw below.
RECOMMENDED = {
    (3, 4): Version(3, 4, 45),
    (3, 5): Version(3, 5, 37),
    (3, 6): Version(3, 6, 18),
    (3, 7): Version(3, 7, 5),
}

OLDEST_MAINTAINED: Line = min(RECOMMENDED.keys() - ENDED.keys())
NEWEST_KNOWN = max(RECOMMENDED.values())

# A new cluster gets the first one that is available: 3.6 is the newest line that many clusters run.
NEWEST = (RECOMMENDED[3, 6], RECOMMENDED[3, 5], RECOMMENDED[3, 7])

# Never used for new clusters or upgrades.
KNOWN_BAD = (
    Flaw((3, 5), 0, 3, "members can have different data after a crash, without any warning"),
    Flaw(
        (3, 6),
        0,
        5,
        "upgrades from 3.5 can turn voters back into learners, and data can be corrupted",
    ),
    Flaw(
        (3, 7),
        0,
        1,
        "a watch can return keys that the user may not read, and open TLS handshakes can exhaust a member",
    ),
)

WATCH_LEAK = "a watch can return keys that the user may not read (GHSA-xg4h-6gfc-h4m8)"
HANDSHAKES = "clients that never finish a TLS handshake can exhaust a member (GHSA-6vch-q96h-7gc3)"
AUTH_BYPASS = "etcd's own permissions can be bypassed (CVE-2026-33343, CVE-2026-33413)"
PUT_BYPASS = (
    "a put with prev_kv or a lease can return keys that the user may not read (CVE-2026-44283)"
)
NO_MEMBER_LIST = "with auth on, only root may list members or alarms"
ADD_WHILE_DOWN = "no member can be added while another is down, even though quorum holds"
ONLY_LEADER_PROMOTES = "while auth is on, a learner can be promoted only through the leader"
UPDATE_PROMOTES = "updating a learner's URLs promotes it"
CRL_BYPASS = (
    "with listen-client-http-urls, the gRPC port accepts revoked certificates (GHSA-3wh4-j44w-pg92)"
)
UNSYNCED_DEFRAG = "a defragmentation is not synced to the disk, so a power cut can undo it"
UNSYNCED_SNAPSHOT = "a snapshot from the leader is not synced to the disk"
RANGE_BYPASS = "an empty range_end gives access to more keys than the user's permission"
FORCE_NEW_BREAKS = "force-new-cluster can break a member whose database is ahead of its WAL"
STALE_READS = "linearizable reads can be stale after a pause or a change of leader"

# The most severe first: lost or different data, then access, then operations.
FLAWS = (
    Flaw((3, 4), 0, 21, "a lone member can lose an acknowledged write when it crashes", True),
    Flaw((3, 4), 0, 38, "a snapshot taken while defragmenting can corrupt data", True),
    Flaw((3, 4), 0, 32, "the revision can go back after a crash", True),
    Flaw((3, 4), 0, 31, "a watch can miss events, and a deposed leader can revoke leases", True),
    Flaw((3, 4), 0, 24, "a learner that never started can be promoted, which can cost quorum"),
    Flaw((3, 4), 0, 42, STALE_READS),
    Flaw((3, 4), 0, 25, "a client can act with another's permission (CVE-2021-28235)"),
    Flaw((3, 4), 0, 42, AUTH_BYPASS),
    Flaw((3, 4), 0, 44, PUT_BYPASS),
    Flaw((3, 4), 0, NEVER, WATCH_LEAK),
    Flaw((3, 4), 42, 43, NO_MEMBER_LIST),
    Flaw((3, 5), 0, 23, "data can be corrupted", True),
    Flaw((3, 5), 0, 6, "a crash while defragmenting can leave members with different data", True),
    Flaw((3, 5), 0, 14, "the revision can go back after a crash", True),
    Flaw((3, 5), 0, 13, "a watch can miss events, and a deposed leader can revoke leases", True),
    Flaw((3, 5), 0, 24, "a promoted learner can be a learner again after an upgrade to 3.6"),
    Flaw((3, 5), 0, 26, "removed members can come back after an upgrade to 3.6"),
    Flaw((3, 5), 0, 28, STALE_READS),
    Flaw((3, 5), 0, 28, AUTH_BYPASS),
    Flaw((3, 5), 0, 30, PUT_BYPASS),
    Flaw((3, 5), 0, 33, WATCH_LEAK),
    Flaw((3, 5), 0, 33, HANDSHAKES),
    Flaw((3, 5), 8, 32, CRL_BYPASS),
    Flaw((3, 5), 0, 37, RANGE_BYPASS),
    Flaw((3, 5), 0, 36, "permissions are not checked while an alarm is active"),
    Flaw((3, 5), 0, 28, ONLY_LEADER_PROMOTES),
    Flaw((3, 5), 0, 30, ADD_WHILE_DOWN),
    Flaw((3, 5), 0, 31, UPDATE_PROMOTES),
    Flaw((3, 5), 28, 29, NO_MEMBER_LIST),
    Flaw((3, 5), 0, 35, UNSYNCED_SNAPSHOT),
    Flaw((3, 5), 0, 36, FORCE_NEW_BREAKS),
    Flaw((3, 5), 0, 37, UNSYNCED_DEFRAG),
    Flaw(
        (3, 5),
        0,
        32,
        "`etcdutl check v2store` overlooks v2 data that is only in the write-ahead log, so an upgrade to 3.6 may fail",
    ),
    Flaw((3, 6), 0, 5, "data can be corrupted", True),
    Flaw((3, 6), 0, 9, STALE_READS),
    Flaw((3, 6), 0, 9, AUTH_BYPASS),
    Flaw((3, 6), 0, 11, PUT_BYPASS),
    Flaw((3, 6), 0, 14, WATCH_LEAK),
    Flaw((3, 6), 0, 14, HANDSHAKES),
    Flaw((3, 6), 0, 13, CRL_BYPASS),
    Flaw((3, 6), 0, 18, RANGE_BYPASS),
    Flaw((3, 6), 0, 6, "force-new-cluster keeps learners"),
    Flaw((3, 6), 0, 6, ONLY_LEADER_PROMOTES),
    Flaw((3, 6), 0, 11, ADD_WHILE_DOWN),
    Flaw((3, 6), 0, 12, UPDATE_PROMOTES),
    Flaw((3, 6), 9, 10, NO_MEMBER_LIST),
    Flaw((3, 6), 0, 15, UNSYNCED_SNAPSHOT),
    Flaw((3, 6), 0, 17, FORCE_NEW_BREAKS),
    Flaw((3, 6), 0, 18, UNSYNCED_DEFRAG),
    Flaw((3, 7), 0, 1, WATCH_LEAK),
    Flaw((3, 7), 0, 1, HANDSHAKES),
    Flaw((3, 7), 0, 5, RANGE_BYPASS),
    Flaw((3, 7), 0, 2, UNSYNCED_SNAPSHOT),
    Flaw((3, 7), 0, 4, FORCE_NEW_BREAKS),
    Flaw((3, 7), 0, 5, UNSYNCED_DEFRAG),
)


def flaws_of(version: Version) -> tuple[Flaw, ...]:
    """Known bugs of this release, the most severe first."""
    return tuple(flaw for flaw in FLAWS if flaw.touches(version))


def bypasses_revocation_list(version: Version) -> bool:
    """Tell whether a release has `CRL_BYPASS`. No release of 3.4 is known to have the fix."""
    return version.line == (3, 4) or any(flaw.what == CRL_BYPASS for flaw in flaws_of(version))


def lines_up_to(version: Version, target: Line) -> tuple[str, ...]:
    """Every minor release after this one, such as `3.4`: etcd cannot skip any."""
    return tuple(f"{target[0]}.{minor}" for minor in range(version.minor + 1, target[1] + 1))


def is_suitable(version: Version) -> bool:
    """Whether etcdpilot may choose this release: its line is maintained, and no bug that harms data
    is known."""
    flaws = (*KNOWN_BAD, *(flaw for flaw in FLAWS if flaw.harms_data))
    supported = version.line >= OLDEST_LINE and version.line not in ENDED
    return supported and not any(flaw.touches(version) for flaw in flaws)


def choices() -> tuple[Version, ...]:
    """The releases that a new cluster may get, the best first. A few older ones follow, because
    a mirror may not have the newest yet."""
    recent = (Version(*newest.line, newest.patch - age) for newest in NEWEST for age in range(5))
    return tuple(filter(is_suitable, recent))


def warnings_when_building(version: Version) -> tuple[str, ...]:
    """About the release of a new cluster."""
    return tuple(filter(None, (_age(version), _badness(version), _what_was_fixed(version))))


def refusals_as_upgrade_target(version: Version, now: Line = OLDEST_LINE) -> tuple[str, ...]:
    """Why an upgrade to this release is refused. An old one is accepted on the way from `now`."""
    age = _below_the_oldest(version) if version.line < now else ""
    return tuple(sentence for sentence in (_badness(version), age) if sentence)


def recommended(version: Version) -> Version | None:
    """The newest release of the same line; None for an unknown line."""
    return RECOMMENDED.get(version.line)


def without_flaws(version: Version) -> Version:
    """The nearest recommended release, from this line on, that has no known bug."""
    return min(each for each in RECOMMENDED.values() if each >= version and not flaws_of(each))


def fits_data(release: str, needed: str) -> bool:
    """Tell whether a release can start with data of the minor release `needed`, such as 3.5.

    True if one is not known. Data says 3.0 until all members have started once.
    """
    if not all(map(PATTERN.fullmatch, (release, f"{needed}.0"))) or needed == "3.0":
        return True
    return Version.parse(release).minor - Version.parse(f"{needed}.0").minor in (0, 1)


def newest_of(line: Line) -> Version | None:
    """The release that an upgrade to this line installs; None for an unknown line."""
    return RECOMMENDED.get(line) or LAST_OF_OLD.get(line)


def _age(version: Version) -> str:
    if version.line in ENDED:
        when, last = ENDED[version.line]
        line = f"{version.major}.{version.minor}"
        return f"etcd {line} has had no fixes since {when} ({last} was its last release). Plan an upgrade to a newer version."
    if version.line > NEWEST_KNOWN.line:
        return f"etcdpilot does not know etcd {version}. The newest release that it knows is {NEWEST_KNOWN}."
    return _below_the_oldest(version)


def _below_the_oldest(version: Version) -> str:
    if version.line >= OLDEST_LINE:
        return ""
    return f"etcd {version} is older than 3.4, the oldest version that etcdpilot fully supports."


def _badness(version: Version) -> str:
    reasons = [flaw.what for flaw in KNOWN_BAD if flaw.touches(version)]
    if not reasons:
        return ""
    return f"etcd {version} has a serious defect: {'; '.join(reasons)}. Use {RECOMMENDED[version.line]} or newer."


def _what_was_fixed(version: Version) -> str:
    known = [flaw for flaw in flaws_of(version) if flaw.fixed != NEVER]
    if _badness(version) or not known:
        return ""
    named = "; ".join(flaw.what for flaw in known[:3])
    more = f"; and {len(known) - 3} more" if len(known) > 3 else ""
    return f"etcd {version} has known defects that are fixed in {RECOMMENDED[version.line]}: {named}{more}."


def completed(text: str) -> str:
    """With three numbers and without `v`. `v3.6` and `3.6.x` are the newest 3.6 that is known. What
    is no release stays as it is."""
    plain = text.strip().lower().removeprefix("v").removesuffix(".x")
    lines = {f"{major}.{minor}": str(newest) for (major, minor), newest in RECOMMENDED.items()}
    return lines.get(plain) or (plain if plain[:1].isdigit() else text)
