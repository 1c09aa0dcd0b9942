"""What a platform reports to the classifier: observations and wishes, but no verdict."""

from msgspec import Struct

from etcdpilot.model.repair_picture import Seat
from etcdpilot.model.reports.starts import Probe
from etcdpilot.model.state.member_state import Standing


class MemberSymptoms(Struct, frozen=True):
    """Holds what was observed of one member, before any verdict. False means "not observed".

    That says something only if the probe for it has answered: `failed_probes` has the others.
    """

    name: str
    seat: Seat
    standing: Standing = Standing.DOWN
    works: bool = False

    failed_probes: frozenset[Probe] = frozenset()

    # What people have said.
    stays: bool = True  # the cluster file has it, if there is one
    is_retired: bool = False  # its replacement has begun
    is_held: bool = False  # by `member stop`

    # Its host.
    is_unreachable: bool = False  # it was asked in vain, or another cluster has its address
    is_unread: bool = False  # no host that was read has the member
    is_unexamined: bool = False  # neither its log nor its data was read
    is_unmounted: bool = False
    blocks_rejoin: bool = False  # an empty member could not start there either

    # Its data.
    is_spoiled: bool = False  # missing or damaged
    is_empty: bool = False  # which is normal before the first start
    crashes_on_data: bool = False  # although it may work between its crashes
    is_ruled_out: bool = False  # a finding shows that the quorum would not accept it
    is_blocked: bool = False  # by a rejoin that was interrupted
    is_superseded: bool = False  # from before a restore, and no longer a member
    is_contained: bool = False  # a comparison has found its writes in the quorum
    may_have_own_writes: bool = False  # and nothing shows that it is only behind

    # Its failure.
    has_cause: bool = False  # a finding says why it does not work
    was_started: bool = False  # by this repair, beside a quorum
    was_removed: bool = False
    has_rejoined: bool = False


class ReturnedCluster(Struct, frozen=True):
    """Describes the members that are back with the data from before a rebuild in place."""

    runs: bool
    serves: bool
    is_new_one_used: bool


class PlatformTraits(Struct, frozen=True):
    """Names the differences between platforms that matter for a verdict."""

    has_records: bool = False  # they say whose data a member has, and who is meant to join
    starts_itself: bool = False  # its supervisor has tried every start that could help
    asks_about_hosts: bool = False  # a rebuild needs to be told which unread ones are lost
    reads_all_volumes: bool = False  # a rebuild finds the missing members itself, and asks
    can_learn: bool = True  # False if a start script rules out a join as a learner


class ClusterSymptoms(Struct, frozen=True):
    """Holds what was observed of a cluster and what the user asks for, for the classifier."""

    members: tuple[MemberSymptoms, ...]
    has_quorum: bool
    traits: PlatformTraits = PlatformTraits()
    can_spare_member: bool = False  # all voters work, and the quorum does not need all
    can_replace_hosts: bool = False  # its manager allows that

    histories: tuple[tuple[str, ...], ...] = ()
    at_stake: tuple[str, ...] = ()  # members whose start could choose between them
    strangers: tuple[str, ...] = ()  # of unrelated clusters, at the addresses of members
    unproven: tuple[str, ...] = ()  # volumes whose writes a comparison has not found in the quorum
    put_back: tuple[str, ...] = ()  # members that have the data from before a restore again
    returned: ReturnedCluster | None = None
    has_moved: bool = False  # their data has addresses at which they find no quorum

    mistaken: tuple[str, ...] = ()  # members whose own files have known corrections
    has_start_to_try: bool = False
    has_fault_outside_data: bool = False  # of a member, such as a wrong option
    is_expired: bool = False
    has_bad_certificates: bool = False
    is_full: bool = False
    is_corrupt: bool = False
    has_errors: bool = False

    # Interrupted work.
    is_rebuilding: bool = False
    is_swapped: bool = False  # all members have the data of that rebuild
    lost: tuple[str, ...] = ()  # it has left these out
    is_rescuing: bool = False

    # What the user asks for.
    named: tuple[str, ...] = ()  # by --member
    is_given_up: bool = False  # all present data, as for the return to a kept copy
