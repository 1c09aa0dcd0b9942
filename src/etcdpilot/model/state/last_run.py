"""What is recorded about the last start of a member, so that its next start uses the same
release."""

from msgspec import Struct

from etcdpilot.model.etcd.versions import Version


class LastRun(Struct, frozen=True):
    """The release of a member's last start, recorded before it can start with it.

    `last_index`: the position of its log, as in `Marker`.
    """

    release: Version
    data: str = ""  # the data directory
    programs: str = ""  # the directory that holds etcd; of local members, which run it where it is
    last_index: int = 0
    member_id: str = ""  # hex; the member to which `last_index` belongs
