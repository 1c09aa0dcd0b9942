"""Divides a document into parts that are one thing each: a unit, an environment file, commands.

Markdown has them in blocks, and scripts in texts between `<<EOF` and `EOF`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum

from etcdpilot.features.lint.shell import Scanner
from etcdpilot.features.lint.texts import Document, Place
from etcdpilot.model.etcd.etcd_options import option


class FragmentKind(Enum):
    UNIT = "a systemd unit"
    ENVIRONMENT = "an environment file"
    CONFIG = "a configuration file of etcd"
    POD = "a manifest of Kubernetes"
    CFSSL = "a JSON file for cfssl"
    SHELL = "shell commands"


@dataclass(frozen=True, slots=True)
class Fragment:
    """A part of a document. `text` is as long as the document's and has spaces in place of the
    prompts that examples show before commands. `path`: where this part will be stored, if known."""

    document: Document
    kind: FragmentKind
    start: int
    end: int
    path: str
    text: str = field(repr=False)
    is_example: bool = False  # part of a longer text, which may leave things out

    def place(self, start: int, end: int) -> Place:
        return Place(self.document, start, end)


SECTION = re.compile(r"^\[(?:Unit|Service|Install)\][ \t]*$", re.MULTILINE)
VARIABLE = re.compile(r"^ETCD_[A-Z0-9_]+=[^\n]*$", re.MULTILINE)
FENCE = re.compile(
    r"^[ \t]*(```+|~~~+)(?!diff)[^\n]*\n(.*?)(?:^[ \t]*\1|\Z)", re.MULTILINE | re.DOTALL
)
PROGRAMS = (
    r"(?:sudo|etcd|etcdctl|etcdutl|systemctl|cfssl|curl|wget|cat|mkdir|install|export|yum|dnf|apt|apt-get"
    r"|ETCDCTL_API=\d)"
)
PROMPT = re.compile(
    rf"^[ \t]*(?:\[[^\]\n]*\][#$]|[\w.@:~/-]*[~\]][#$]|#(?=[ \t]*(?:\$[ \t]*)?{PROGRAMS}[ \t\\]))?[ \t]*(?:\$[ \t])?",
    re.MULTILINE,
)
TO_FILL_IN = re.compile(r"<[A-Za-z][\w .:-]{0,40}>")
LOOSE = re.compile(
    r"^[ \t]*(?:etcd[ \t]+-|etcdctl[ \t]+(?:-|member|put|get)|curl[ \t]).*(?:(?<=\\)\n.*)*",
    re.MULTILINE,
)
EDITED = re.compile(r"(?:vim?|nano|cat|tee|#)[ \t]+(/[^\s]+)[ \t]*$")


def file_kinds(documents: Iterable[Document]) -> dict[str, FragmentKind]:
    """By name, for documents that are one thing as a whole."""
    return {
        document.name: each.kind
        for document in documents
        for each in fragments(document)
        if not each.is_example and (each.start, each.end) == (0, len(document.text))
    }


def fragments(document: Document, kind: FragmentKind | None = None) -> tuple[Fragment, ...]:
    """All parts that can be checked, in the order of the text. `kind`: what it was before a
    correction, which may have removed all that it was recognised by."""
    text = document.text
    blocks = list(FENCE.finditer(text))
    if document.name.endswith((".md", ".markdown")) or blocks:
        found = [
            each for block in blocks for each in _block(document, block.start(2), block.end(2))
        ]
        outside = FENCE.sub(lambda block: re.sub(r"[^\n]", " ", block[0]), text)
        for loose in LOOSE.finditer(outside):
            found += _block(document, loose.start(), loose.end())
    else:
        kind = kind or _kind(text, document.name)
        if kind is FragmentKind.SHELL:
            found = list(_script(document, text, 0, len(text), is_example=False))
        else:
            found = [Fragment(document, kind, 0, len(text), document.name, text)] if kind else []
    return tuple(sorted(found, key=lambda each: each.start))


def _block(document: Document, start: int, end: int) -> Iterator[Fragment]:
    """A block of Markdown. Often commands come first, and then the file that they open."""
    text = document.text
    kind = _kind(text[start:end], "")
    if kind in (FragmentKind.CONFIG, FragmentKind.POD, FragmentKind.CFSSL):
        yield Fragment(document, kind, start, end, "", text, is_example=True)
        return
    bare = _without_prompts(text, start, end)
    scanner = Scanner(bare, start, end)
    list(scanner.commands())
    visible = bare
    for heredoc in scanner.heredocs:
        blank = re.sub(r"[^\n]", " ", visible[heredoc.start : heredoc.end])
        visible = visible[: heredoc.start] + blank + visible[heredoc.end :]
    section = SECTION.search(visible, start, end)
    variable = VARIABLE.search(visible, start, section.start() if section else end)
    files = [found.start() for found in (variable, section) if found]
    commands_end = min(files, default=end)
    if variable:
        variables_end = _end_of_variables(
            text, variable.start(), section.start() if section else end
        )
        path = _path_before(text, start, variable.start())
        place = (variable.start(), variables_end)
        yield Fragment(document, FragmentKind.ENVIRONMENT, *place, path, text, is_example=True)
        if variables_end < end and not section:
            yield from _script(document, bare, variables_end, end, is_example=True)
    if section:
        path = _path_before(text, start, section.start())
        yield Fragment(
            document, FragmentKind.UNIT, section.start(), end, path, text, is_example=True
        )
    if commands_end > start:
        yield from _script(document, bare, start, commands_end, is_example=True)


def _script(
    document: Document, text: str, start: int, end: int, *, is_example: bool
) -> Iterator[Fragment]:
    """Commands, and the files that they write."""
    name = "" if is_example else document.name
    yield Fragment(document, FragmentKind.SHELL, start, end, name, text, is_example)
    scanner = Scanner(text, start, end)
    list(scanner.commands())
    for heredoc in scanner.heredocs:
        kind = _kind(document.text[heredoc.start : heredoc.end], heredoc.path)
        if kind and kind is not FragmentKind.SHELL:
            place = (heredoc.start, heredoc.end)
            written = document.text if heredoc.is_literal else _as_written(document.text, *place)
            yield Fragment(document, kind, *place, heredoc.path, written, is_example)


def _as_written(text: str, start: int, end: int) -> str:
    """With a space in place of each backslash that the shell removes from such a text."""
    part = re.sub(r"\\(?=[\\$`])(.)", r" \1", text[start:end])
    return text[:start] + part + text[end:]


def _kind(text: str, name: str) -> FragmentKind | None:
    """What a text is. None for JSON and YAML about something else."""
    if SECTION.search(text) and (name.endswith((".service", ".conf")) or "ExecStart=" in text):
        return FragmentKind.UNIT
    if text.lstrip().startswith("{"):
        return FragmentKind.CFSSL if re.search(r'"(?:signing|CN|hosts|key)"\s*:', text) else None
    if re.search(r"^apiVersion:", text, re.MULTILINE) and re.search(
        r"^\s*containers:", text, re.MULTILINE
    ):
        return FragmentKind.POD
    lines = [
        line for line in text.splitlines() if line.strip() and not line.lstrip().startswith("#")
    ]
    keys = [found[1] for line in lines if (found := re.match(r"([a-z][a-z0-9-]*):(?:\s|$)", line))]
    known = [key for key in keys if option(key) or key.endswith("transport-security")]
    if set(known) - {"name"} and 2 * len(known) >= len(keys) and "members" not in keys:
        return FragmentKind.CONFIG
    if keys or name.endswith((".yaml", ".yml", ".json")):
        return None
    if lines and all(re.match(r"(?:export )?\w+=", line) for line in lines) and "ETCD_" in text:
        return FragmentKind.ENVIRONMENT
    return FragmentKind.SHELL


def _without_prompts(text: str, start: int, end: int) -> str:
    """The text with spaces where examples show the prompt of a shell. What the reader has to fill
    in, such as <your name>, becomes one word."""
    part = PROMPT.sub(lambda found: " " * len(found[0]), text[start:end])
    part = TO_FILL_IN.sub(lambda found: "{" + "_" * (len(found[0]) - 2) + "}", part)
    return text[:start] + part + text[end:]


def _end_of_variables(text: str, start: int, end: int) -> int:
    """Where the file ends that begins with this variable: at the first line of another kind."""
    at = start
    while at < end:
        line_end = text.find("\n", at, end)
        line_end = end if line_end < 0 else line_end + 1
        line = text[at:line_end].strip()
        if line and not line.startswith("#") and not re.match(r"ETCD_[A-Z0-9_]+=", line):
            return at
        at = line_end
    return end


def _path_before(text: str, start: int, end: int) -> str:
    """The path in the last line before a file, such as `vi /etc/etcd/etcd.conf`. Comments between
    them belong to the file."""
    for line in reversed(text[start:end].splitlines()):
        if found := EDITED.search(line):
            return found[1]
        if line.strip() and not line.lstrip().startswith("#"):
            return ""
    return ""
