"""How far a diagnosis looks."""

from enum import IntEnum, auto


class Depth(IntEnum):
    """Each depth knows all that those before it know."""

    ANSWERS = auto()  # only the members are judged, by their status and the member list
    GLANCE = auto()  # `status`: also all that needs no new login, and takes only a moment
    METRICS = auto()  # the exporter: also the members' pages, and it waits for slow members
    HOSTS = auto()  # `doctor`: it logs in to the hosts
    DEEP = auto()  # `doctor --deep`: it writes a key, and reads all others

    @property
    def is_brief(self) -> bool:
        """Tell whether the members were asked only once, and without their pages."""
        return self < Depth.METRICS
