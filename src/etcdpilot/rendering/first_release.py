"""What the first release (commit 804df4f) wrote differently on members.

Its clusters keep these things, so that an upgrade of etcdpilot restarts no member.
"""

from collections.abc import Collection
from copy import replace

from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec

TIMERS = {"heartbeat-interval": "20", "election-timeout": "200"}  # of `timers: loopback`

# Its guard.sh, by which its local members are recognised.
GUARD_SHA256 = "fe8565abe3832334a2dd083bf1321445c2950b5ff8b233239a87d298da8b3220"


def with_its_timers(wanted: ClusterSpec, names: Collection[str]) -> ClusterSpec:
    """With its values for these timers, unless etcd would refuse them together with the other
    timer."""

    def changed(member: MemberSpec) -> MemberSpec:
        options = dict(member.options) | {name: TIMERS[name] for name in names}
        if int(options["election-timeout"]) < 5 * int(options["heartbeat-interval"]):
            return member
        return replace(member, options=tuple(options.items()), has_first_timers=True)

    return replace(wanted, members=tuple(map(changed, wanted.members))) if names else wanted
