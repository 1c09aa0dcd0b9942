"""Hides the arguments of the commands that a start script echoes into its log, as with `set -x`."""

import re

HIDDEN = "…"
# The shell repeats the first character of PS4 for each level. The rest may name a place or a time.
PLACE = r"(?:[^\s=]+[:>]|\[[^\[\]\s][^\[\]]*\]:?|\([^()]*\):?|\d[\d.:T-]*)"
TRACE = re.compile(rf"(\++)(?![-=+]) ?(?:{PLACE} +){{0,8}}(\S.*)")
ASSIGNMENT = re.compile(r"[A-Za-z_]\w*(?:\[[^\]]*\])?\+?=")
PROGRAM = re.compile(r"[\w./-]+|\[\[?|'\[\[?'|:")
# A PS4 without a plus cannot be told from other text. Each of these keeps its first group.
COMMANDS = tuple(
    re.compile(pattern)
    for pattern in (
        r"""(\buser["', ]+(?:add|passwd)\b[^:]{0,200}:)(?! ).+""",
        r"""((?:^|\s)(?:--user[= ]|-u ?)["'][^\s:]*:).+""",
        r"((?:^|\s)(?:--user[= ]|-u ?)[^\s:]*:)\S+",
        r"(--(?:new-user-)?password[= ]).+",
        r"((?:^|[:>#\])] )(?:echo|printf) ).+",
        r"(?i)((?:^|\s)(?:\w*_)?(?:pw|pwd|pass)=).+",
    )
)
# What a command line feeds to a program, and the password of a URL.
INPUTS = tuple(
    re.compile(pattern)
    for pattern in (
        r"(\b(?:echo|printf) )[^|;]{1,500}?(?= *\|(?!\|))",
        r"""(<<< *)(?:"[^"]*"|'[^']*'|\S+)""",
        r"(://[^/\s:@]*:)\S+(?=@)",
    )
)


def without_inputs(line: str) -> str:
    """Hide what a command line pipes into a program, and the passwords in its URLs."""
    for each in INPUTS:
        line = each.sub(rf"\1{HIDDEN}", line)
    return line


def without_arguments(text: str) -> str:
    """Return the text with only the program of each trace line, and no password of a command."""
    return "\n".join(map(line_without_arguments, text.split("\n")))


def line_without_arguments(line: str) -> str:
    trace = TRACE.match(line)
    if trace is None:
        for command in COMMANDS:
            line = command.sub(rf"\1{HIDDEN}", line)
        return without_inputs(line)
    levels, (program, *arguments) = trace[1], trace[2].split()
    if assignment := ASSIGNMENT.match(program):
        return f"{levels} {assignment[0]}{HIDDEN}"
    if not PROGRAM.fullmatch(program):
        return f"{levels} {HIDDEN}"
    return f"{levels} {program} {HIDDEN}" if arguments else f"{levels} {program}"
