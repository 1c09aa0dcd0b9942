"""One factor for the short deadlines of probes, for slow links and busy machines."""

from __future__ import annotations

import os
from contextlib import suppress

from etcdpilot.model.errors import SpecError

SCALE_VARIABLE = "ETCDPILOT_PROBE_SCALE"
LARGEST_SCALE = 10
IF_SLOW = f"If it is only slow, set {SCALE_VARIABLE}=3."


def probe_scale() -> float:
    """Read the factor. One below 1 is refused, because working members would seem to be down."""
    with suppress(ValueError):
        scale = float(os.environ.get(SCALE_VARIABLE) or 1)
        if 1 <= scale <= LARGEST_SCALE:
            return scale
    raise SpecError(
        f"${SCALE_VARIABLE} must be a number from 1 to {LARGEST_SCALE}, such as 2.5.",
        why="It multiplies the time that a member gets to answer.",
        remedy="Correct it, or unset it.",
    )


def scaled(seconds: float) -> float:
    """Return the time for a probe that usually gets these seconds."""
    return seconds * probe_scale()
