"""The file that systemd's EnvironmentFile reads.

systemd parses it much like a shell: inside double quotes, a backslash escapes quotes, backslashes,
backticks and dollar signs, and is an ordinary character before all others. A percent sign has no
meaning. systemd ignores values with control characters except tab and newline, so they are refused.
"""

import re

from etcdpilot.rendering.options import Options, variable

HEADER = "# Written by etcdpilot from the cluster file; changes by hand are found and put back.\n"
NEEDS_ESCAPE = re.compile(r'(["\\`$])')
CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f]")


def env_file(options: Options) -> str:
    """One `ETCD_…="…"` for each line. ValueError for a value that systemd would ignore."""
    return HEADER + "".join(
        f"{variable(option)}={env_quoted(value)}\n" for option, value in options.items()
    )


def env_quoted(value: str) -> str:
    if CONTROL.search(value):
        raise ValueError(
            f"{value!r} contains a control character, which systemd does not accept in an environment file"
        )
    return '"' + NEEDS_ESCAPE.sub(r"\\\1", value) + '"'
