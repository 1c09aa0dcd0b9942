"""Generations: how a machine finds out that its state or its cluster file is outdated.

Each change begins a generation, which the state records first, and then the hosts. So the state of
the machine that made the last change contains the newest generation of the hosts, or descends from
it, however that change was interrupted, and whichever hosts were down.
"""

from msgspec import Struct, field

from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import Outdated
from etcdpilot.model.json_values import AwareTime
from etcdpilot.model.state.restore_record import Former
from etcdpilot.model.units import time_text

# The parts of a state, as messages name them.
CLUSTER_ID, CAS, LOGINS, MEMBERS, OTHERS = (
    "the cluster ID",
    "the CAs",
    "the passwords",
    "the members",
    "other records",
)

# Ends the digest of an applied file if the applied retention differs from that of its text.
OTHER_RETENTION = "+keep"

Settings = dict[str, str]  # by keys such as `members[etcd-1].host`


class SettingChange(Struct, frozen=True):
    """None: the file does not have this key."""

    key: str
    before: str | None
    after: str | None


class Authorship(Struct, frozen=True):
    """`host`: the machine on which the command ran."""

    command: str
    user: str
    host: str
    at: AwareTime

    def __str__(self) -> str:
        when = time_text(self.at)
        return f"{self.command}, by {self.user} on {self.host}, {when}"


class AppliedFile(Struct, frozen=True):
    """The cluster file that was applied last. `made`: when its settings last changed. `digest`: of
    its text. `changes`: from each applied file to the next, the oldest first. `unfinished`: the
    edits that a command has begun to apply, with the values of the last complete change."""

    made: Authorship
    digest: str
    settings: dict[str, str]
    changes: tuple[tuple[SettingChange, ...], ...] = ()
    unfinished: tuple[SettingChange, ...] = ()


class Generation(Struct, frozen=True):
    """It has no secrets. `made.at` is later than that of each ancestor, whatever the clocks say."""

    number: int
    id: str
    made: Authorship
    ancestors: tuple[str, ...] = ()  # the IDs of the last ones, the oldest first
    cluster_ids: tuple[str, ...] = ()  # also those from before restores; the present one is last
    former: tuple[Former, ...] = ()  # for a machine that takes over with an older copy
    has_passwords: bool = False  # which cannot be read from the hosts
    # Digests of the parts of the state at the end of the change. Empty until then.
    parts: dict[str, str] = field(default_factory=dict)
    file: AppliedFile | None = None
    lineage_suffix: str = ""  # for a machine that has lost the state

    def includes(self, other: Generation) -> bool:
        """Whether it is `other`, or descends from it. Ancestors that are forgotten count."""
        is_forgotten = other.number < self.number - len(self.ancestors)
        return other.id in (self.id, *self.ancestors) or is_forgotten


class Outdatedness(Struct, frozen=True):
    """`misleads`: members may seem to be down or foreign, only because this machine looks for them
    at other addresses, or with other credentials."""

    what: str
    why: str
    remedy: Remedy
    misleads: bool
    cluster_ids: tuple[str, ...] = ()  # as the hosts know them, if the state is outdated
    may_have_moved: bool = True  # members may be at other addresses than this machine knows
    applied: Settings = field(default_factory=dict)  # of the cluster file that was applied last

    @property
    def error(self) -> Outdated:
        return Outdated(self.what, why=self.why, remedy=self.remedy)
