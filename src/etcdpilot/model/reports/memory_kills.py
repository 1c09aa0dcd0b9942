"""What an engine knows about a container that was killed for lack of memory."""

from dataclasses import dataclass, field

from etcdpilot.model.edits import EditTarget


@dataclass(frozen=True, slots=True)
class MemoryKills:
    """Counts the exits with code 137 that no command has caused, with its present limit."""

    target: EditTarget
    count: int
    seconds_ago: float  # the last one
    is_confirmed: bool  # the engine or the kernel's log has seen the OOM killer
    is_last_exit: bool
    limit: int | None  # bytes; 0 without one, and None while its unit has removed the container
    script: str = field(default="", repr=False)  # the text of the file that creates it
