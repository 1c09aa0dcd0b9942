"""Runs the command blocks of the documentation in a terminal, as a reader would."""

from __future__ import annotations

import os
import pty
import re
import select
import subprocess
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from lab.support.paths import ROOT

DOCS = ROOT / "docs"
CONTRIBUTORS_PAGES = sorted([*ROOT.glob("contributing/*.md"), *ROOT.glob("decisions/*.md")])
PAGES_WITHOUT_HOSTS = ("recover/doctor", "operate/upkeep")  # their commands need only one machine
PAGES_ON_HOSTS = (  # in an order in which their commands work on one cluster
    "deploy/hosts",
    "deploy/state",
    "use/clients",
    "operate/changes",
    "operate/backups",
    "recover/restore",
    "secure/certificates",
    "use/keys",
    "deploy/discovery",
)
# In deploy/state. They need a store and a git repository, so tests/hosts/test_team.py types them.
TEAM_SECTIONS = ("Share the state", "Take turns", "Review, then apply")
TUTORIAL_ON_HOSTS = "6. The same on three hosts"
EXIT_CODE = re.compile(r"\s+# exit code (\d+)$")
MEASURED = "etcdpilot check "  # exits with 1 on hosts that are too slow, as test hosts may be
PREFIX = """fail() { echo "FAILED with $1, not $2: $3"; exit 1; }\n"""


def blocks_of(page: Path) -> Iterator[str]:
    """The blocks marked as `sh`. Those marked as `text` are output, or have placeholders."""
    yield from blocks_in(page.read_text())


def blocks_in(text: str, language: str = "sh") -> list[str]:
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


def headings_in(text: str) -> list[re.Match[str]]:
    """Find the headings. A line with `#` inside a block is a comment."""
    pattern = r"^ *```(?s:.*?)^ *```|^#+ (?P<title>.*)\n"
    return [match for match in re.finditer(pattern, text, re.MULTILINE) if match["title"]]


def sections_of(page: Path) -> dict[str, str]:
    """The text below each heading, up to the next heading of any level."""
    text = page.read_text()
    headings = headings_in(text)
    ends = [*(heading.start() for heading in headings[1:]), len(text)]
    return {x["title"]: text[x.end() : end] for x, end in zip(headings, ends, strict=True)}


def script_of(blocks: Iterable[str]) -> str:
    """The blocks as one script, which ends at the first command that fails.

    If an exit code other than 0 is expected, the page has it after the command:
    `etcdpilot status  # exit code 1`."""
    lines = [PREFIX]
    for block in blocks:
        for line in block.replace("\\\n", " ").splitlines():
            if line.strip():
                found = EXIT_CODE.search(line)
                wanted = found[1] if found else "[01]" if line.startswith(MEASURED) else "0"
                lines.append(f'echo "$ "{quoted(line)}\n{line}\n')
                lines.append(f"c=$?; [[ $c = {wanted} ]] || fail $c {wanted} {quoted(line)}\n")
    return "".join(lines)


def quoted(text: str) -> str:
    return "'" + text.replace("'", "'\\''") + "'"


def type_page(
    page: Path,
    folder: Path,
    environment: Mapping[str, str],
    *,
    cluster: str,
    sections: Sequence[str] = (),
    where: Sequence[str] = (),
    patience: float = 600,
) -> str:
    """Type the commands of a page, or only those below the headings in `sections`."""
    text = "".join(sections_of(page)[heading] for heading in sections) or page.read_text()
    blocks = blocks_in(text)
    return type_blocks(blocks, folder, environment, cluster=cluster, where=where, patience=patience)


def type_blocks(
    blocks: Iterable[str],
    folder: Path,
    environment: Mapping[str, str],
    *,
    cluster: str,
    where: Sequence[str] = (),
    patience: float = 600,
) -> str:
    """Run commands in a terminal, and answer questions: yes, and the cluster's name.
    `where`: words before the command line, such as `ip netns exec NAME`. `patience`: the time limit
    in seconds.

    Returns what the terminal showed; AssertionError if a command failed.
    """
    ours, theirs = pty.openpty()
    shell = subprocess.Popen(
        [*where, "bash", "--noprofile", "--norc", "-c", script_of(blocks)],
        cwd=folder,
        env={**environment, "TERM": "dumb", "NO_COLOR": "1", "COLUMNS": "200"},
        stdin=theirs,
        stdout=theirs,
        stderr=theirs,
        start_new_session=True,
    )
    os.close(theirs)
    shown = ""
    end = time.monotonic() + patience
    while time.monotonic() < end:
        if not select.select([ours], [], [], 1)[0]:
            continue
        try:
            shown += os.read(ours, 65536).decode(errors="replace")
        except OSError:  # the other side is closed
            break
        if shown.endswith("[y/N]: "):
            os.write(ours, b"y\n")
        elif re.search(r"name of the cluster to confirm[^\n]*: $", shown):
            os.write(ours, f"{cluster}\n".encode())
    else:
        shell.kill()
    os.close(ours)
    assert shell.wait() == 0, shown
    return shown
