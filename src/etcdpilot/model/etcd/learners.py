"""Which releases of etcd have learners."""

from collections.abc import Iterable
from contextlib import suppress

from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.etcd.versions import Version

FIRST_WITH_LEARNERS = Capability.LEARNERS.since
ADDS_A_VOTER = (
    "etcd before 3.4 has no learners. It would add a voter that does not run yet, which can cost "
    "the quorum."
)


def without_learners(versions: Iterable[str | None]) -> Version | None:
    """The oldest of the releases that members report, if it has no learners."""
    known = []
    for text in versions:
        with suppress(ValueError):
            known.append(Version.parse(text or ""))
    return min((each for each in known if each.line < FIRST_WITH_LEARNERS), default=None)
