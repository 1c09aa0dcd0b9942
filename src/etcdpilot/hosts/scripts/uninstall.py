"""Removes everything that etcdpilot has installed on a host, except data."""

from msgspec import Struct

from etcdpilot.files.scripts import script_beside
from etcdpilot.hosts.scripts.write_files import UNITS


class Installation(Struct, frozen=True):
    """What belongs to one member on its host. All paths are absolute."""

    unit: str  # like `timer`, without its ending
    timer: str
    bin: str
    library: str
    marker: str
    files: tuple[str, ...]

    @property
    def arguments(self) -> tuple[str, ...]:
        separate = (self.marker, f"{UNITS}/{self.unit}.service")
        files = (path for path in self.files if path not in separate)
        return (self.unit, self.timer, self.bin, self.library, self.marker, *files)


# The journal outlives the unit. With this line, FREE marks where the member's log ends.
END_OF_LOG = "etcdpilot has removed this member from its host"

# $1 the unit, $2 its timer, $3 the folder of the links, $4 the folder of the programs, $5 the
# marker; then other files. The marker is removed last, so that the next run continues after an
# interruption. Files that existed before etcdpilot are restored. Programs stay if another service
# starts them. They are removed from their former place too.
FREE = script_beside(__file__, "free_host.sh")
