"""Makes a line of a log fit to be shown."""

import re

from etcdpilot.model.sentences import clean
from etcdpilot.model.shell_traces import without_arguments

SHOWN = 400  # characters
PASSWORD = re.compile(r"(://[^/\s:@]*:)[^/\s]+(?=@)|(password[=:] ?)\S+", re.I)


def safe_line(text: str) -> str:
    """Return one short line without control characters and passwords."""
    line = PASSWORD.sub(r"\1\2***", " ".join(without_arguments(text).split()))
    return clean(line if len(line) <= SHOWN else f"{line[:SHOWN]}…")
