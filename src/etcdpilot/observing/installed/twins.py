"""Chooses between a stopped unit and another manager that describe the same member."""

from etcdpilot.model.errors import HostFailed
from etcdpilot.model.state.installed import InstalledMember

# $1 and $2 data directories. It prints nothing unless both have a database.
COMPARE = r"""
a=$1/member/snap/db b=$2/member/snap/db
[ -e "$a" ] && [ -e "$b" ] || exit 0
if [ "$a" -nt "$b" ]; then echo newer; else echo other; fi
"""


def replaces_unit(twin: InstalledMember, unit: InstalledMember, *, is_preferred: bool) -> bool:
    """Tell whether the twin is in use, and the unit a leftover with an earlier copy of the data.

    What runs counts first, then the newer data. `is_preferred` decides if neither tells.
    """
    if twin.name != unit.name:
        return False
    if twin.process or (twin.engine and twin.engine.is_up):
        return True
    if twin.data == unit.data:
        return is_preferred
    try:
        said = unit.machine.ask("comparing databases", COMPARE, twin.data, unit.data).strip()
    except HostFailed:
        said = b""
    return said == b"newer" if said else is_preferred
