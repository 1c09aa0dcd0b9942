"""Makes a line of a log fit to be shown."""

import re

from etcdpilot.model.sentences import clean

SHOWN = 400  # characters
PASSWORD = re.compile(r"(://[^/\s:@]*:)[^/\s]+(?=@)|(password[=:] ?)\S+", re.I)


def safe_line(text: str) -> str:
    """Return one short line without control characters and passwords."""
    line = PASSWORD.sub(r"\1\2***", " ".join(text.split()))
    return clean(line if len(line) <= SHOWN else f"{line[:SHOWN]}…")
