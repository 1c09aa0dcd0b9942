"""Divides a document into parts that are one thing each: a unit, an environment file, commands.

Markdown has them in blocks, and scripts in texts between `<<EOF` and `EOF`.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum
from functools import cached_property
from posixpath import basename

from etcdpilot.libs.systemd_files import LINE_OF_VARIABLES as LINE_OF_VARIABLES
from etcdpilot.lint.shell_commands import Heredoc, Scanner, ScriptCommand
from etcdpilot.lint.texts import Document, Place, blank, masked, without_template_suffix
from etcdpilot.model.etcd.etcd_options import option


class FragmentKind(Enum):
    UNIT = "a systemd unit"
    ENVIRONMENT = "an environment file"
    CONFIG = "a configuration file of etcd"
    POD = "a manifest of Kubernetes"
    COMPOSE = "a Compose file"
    CFSSL = "a JSON file for cfssl"
    SHELL = "shell commands"


@dataclass(frozen=True, slots=True)
class Fragment:
    """A part of a document. `text` is as long as the document's and masked: it also has spaces in
    place of the prompts that examples show before commands. `path`: where this part will be stored,
    if known."""

    document: Document
    kind: FragmentKind
    start: int
    end: int
    path: str
    text: str = field(repr=False)
    is_example: bool = False  # part of a longer text, which may leave things out

    @property
    def is_whole_file(self) -> bool:
        return not self.is_example and (self.start, self.end) == (0, len(self.text))

    @property
    def own_text(self) -> str:
        return self.text[self.start : self.end]

    @property
    def is_procfile(self) -> bool:
        return is_procfile(self.path)

    def place(self, start: int, end: int) -> Place:
        return Place(self.document, start, end)

    def commands(self) -> Iterator[ScriptCommand]:
        return Scanner(self.text, self.start, self.end).commands()


SECTION = re.compile(r"^[ \t]*\[(?:Unit|Service|Install)\][ \t]*$", re.MULTILINE)
VARIABLE = re.compile(r"(?<!\\\n)^[ \t]*ETCD_[A-Z0-9_]+=[^\n]*$", re.MULTILINE)
NO_VARIABLE = re.compile(r"^[^\S\n]*+(?!#|ETCD_[A-Z0-9_]+=)\S", re.MULTILINE)
FENCE = re.compile(
    r"^[ \t]*(```++|~~~++)(?!diff)[^\n]*\n(.*?)(?:^[ \t]*\1|\Z)", re.MULTILINE | re.DOTALL
)
# A block of Markdown without a fence: after an empty line or a heading, and no item or sentence.
INDENTED = re.compile(
    r"(?:\A|^(?:#.*|[ \t]*)\n)(?![ \t]*(?:[-*+]|\d+\.) |[ \t]*+\w+ .* [a-z]+[.:]$)"
    r"((?: {4}|\t)[ \t]*+\S.*\n?(?:\n*+(?: {4}|\t)[ \t]*+\S.*\n?)*+)",
    re.MULTILINE,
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


PROCESS_NAME = re.compile(r"^[\w-]+:", re.MULTILINE)
IN_YAML = (FragmentKind.CONFIG, FragmentKind.POD, FragmentKind.COMPOSE, FragmentKind.CFSSL)
ASSIGNED = re.compile(r"\s*(?:export\s+)?\w+\s*=")
# Lines without a meaning for a shell: section headers, and variables or flags that lack their form.
BESIDE_VARIABLES = re.compile(r"\s*(?:\[[\w .-]+\]\s*$|ETCD_\w+|--[a-z]|;)")


class Views:
    """The texts that the fragments of one document read. Each is made once, for all of them."""

    def __init__(self, document: Document) -> None:
        self.document = document
        self.text = masked(document.text)

    @cached_property
    def bare(self) -> str:
        """With spaces where examples show the prompt of a shell. What the reader has to fill in,
        such as <your name>, becomes one word."""
        text = PROMPT.sub(lambda found: " " * len(found[0]), self.text)
        return TO_FILL_IN.sub(lambda found: "{" + "_" * (len(found[0]) - 2) + "}", text)

    @cached_property
    def written(self) -> str:
        """With a space in place of each backslash that a shell removes after `<<EOF`."""
        return re.sub(r"\\(?=[\\$`])(.)", r" \1", self.text)


def is_procfile(path: str) -> bool:
    return basename(path).startswith("Procfile")


def fragments(document: Document, kind: FragmentKind | None = None) -> tuple[Fragment, ...]:
    """All parts that can be checked, in the order of the text. `kind`: what it was before a
    correction, which may have removed all that it was recognised by."""
    views, name = Views(document), without_template_suffix(document.name)
    text = views.text
    blocks = list(FENCE.finditer(text))
    if name.lower().endswith((".md", ".markdown")) or (blocks and not text.startswith("#!")):
        found = [each for block in blocks for each in _block(views, block.start(2), block.end(2))]
        prose = FENCE.sub(lambda block: blank(block[0]), text)
        for indented in INDENTED.finditer(prose):
            found += _block(views, indented.start(1), indented.end(1))
        for loose in LOOSE.finditer(INDENTED.sub(lambda block: blank(block[0]), prose)):
            found += _block(views, loose.start(), loose.end())
    else:
        if is_procfile(name):
            text = PROCESS_NAME.sub(lambda label: blank(label[0]), text)
        kind = kind or kind_of_text(text, name)
        if kind is FragmentKind.SHELL:
            found = list(_script(views, text, 0, len(text), is_example=False))
        else:
            found = [Fragment(document, kind, 0, len(text), name, text)] if kind else []
    return tuple(sorted(found, key=lambda each: each.start))


def _block(views: Views, start: int, end: int) -> Iterator[Fragment]:
    """A block of Markdown. Often commands come first, and then the file that they open."""
    document, text = views.document, views.text
    kind = kind_of_text(text[start:end], "")
    if kind in IN_YAML:
        yield Fragment(document, kind, start, end, "", text, is_example=True)
        return
    visible = _without_heredocs(views.bare[start:end])
    section = SECTION.search(visible)
    unit_start = start + section.start() if section else end
    variable = VARIABLE.search(visible, 0, unit_start - start)
    commands_end = start + variable.start() if variable else unit_start
    if variable:
        other_line = NO_VARIABLE.search(text, commands_end, unit_start)
        variables_end = other_line.start() if other_line else unit_start
        path = _path_before(text, start, commands_end)
        place = (commands_end, variables_end)
        yield Fragment(document, FragmentKind.ENVIRONMENT, *place, path, text, is_example=True)
        if variables_end < end and not section:
            yield from _script(views, views.bare, variables_end, end, is_example=True)
    if section:
        path = _path_before(text, start, unit_start)
        yield Fragment(document, FragmentKind.UNIT, unit_start, end, path, text, is_example=True)
    if commands_end > start:
        yield from _script(views, views.bare, start, commands_end, is_example=True)


def _heredocs(text: str, start: int, end: int) -> list[Heredoc]:
    scanner = Scanner(text, start, end)
    if text.find("<<", start, end) >= 0:
        list(scanner.commands())
    return scanner.heredocs


def _without_heredocs(text: str) -> str:
    parts, at = [], 0
    for heredoc in _heredocs(text, 0, len(text)):
        parts += [text[at : heredoc.start], blank(text[heredoc.start : heredoc.end])]
        at = heredoc.end
    return "".join(parts) + text[at:]


def _script(
    views: Views, text: str, start: int, end: int, *, is_example: bool
) -> Iterator[Fragment]:
    """Commands, and the files that they write."""
    document = views.document
    name = "" if is_example else document.name
    yield Fragment(document, FragmentKind.SHELL, start, end, name, text, is_example)
    for heredoc in _heredocs(text, start, end):
        place = (heredoc.start, heredoc.end)
        kind = kind_of_text(views.text[heredoc.start : heredoc.end], heredoc.path)
        if kind and kind is not FragmentKind.SHELL:
            written = views.text if heredoc.is_literal else views.written
            yield Fragment(document, kind, *place, heredoc.path, written, is_example)


def kind_of_text(text: str, name: str) -> FragmentKind | None:
    """What a text is. None for JSON and YAML about something else."""
    if text.startswith("#!") or is_procfile(name):
        return FragmentKind.SHELL
    if name.endswith((".sh", ".bash")):
        return FragmentKind.ENVIRONMENT if _sets_only_variables(text, name) else FragmentKind.SHELL
    section = SECTION.search(text)
    is_unit = name.endswith((".service", ".conf")) or "ExecStart=" in text or "Environment" in text
    if section and is_unit and "<<" not in text[: section.start()]:
        return FragmentKind.UNIT
    if text.lstrip().startswith("{"):
        if re.search(r'"(?:signing|CN|hosts|key)"\s*:', text) and '"apiVersion"' not in text:
            return FragmentKind.CFSSL
        return _kind_of_map(text, re.findall(r'"([A-Za-z][\w-]*)"\s*:', text))
    if _sets_only_variables(text, name):
        return FragmentKind.ENVIRONMENT
    indent = re.search(r"^( *)[\"']?[\w-]+[\"']?:(?:\s|$)", text, re.MULTILINE)
    key = rf"^{indent[1] if indent else ''}[\"']?([a-z][\w-]*)[\"']? *:(?:\s|$)"
    keys = re.findall(key, text, re.MULTILINE)
    kind = _kind_of_map(text, keys)
    is_yaml = name.endswith((".yaml", ".yml", ".json")) or (keys and indent and not indent[1])
    return kind if kind or is_yaml else FragmentKind.SHELL


def _kind_of_map(text: str, keys: list[str]) -> FragmentKind | None:
    if "apiVersion" in keys and re.search(r'\bcontainers"?:|\bkind"?: "?ConfigMap', text):
        return FragmentKind.POD
    if "services" in keys or keys == ["include"]:
        return FragmentKind.COMPOSE
    known = [key for key in keys if option(key) or key.endswith("transport-security")]
    if set(known) - {"name", "version"} and 2 * len(known) >= len(keys) and "members" not in keys:
        return FragmentKind.CONFIG
    return None


def _sets_only_variables(text: str, name: str) -> bool:
    """A file that is named like an environment file may have other lines, which systemd ignores."""
    if "ETCD_" not in text and not name.endswith(".env"):
        return False
    lines = [each[0] for each in LINE_OF_VARIABLES.finditer(text) if each[0].strip()]
    lines = [line for line in lines if not line.lstrip().startswith("#")]
    assigned = [line for line in lines if ASSIGNED.match(line)]
    if any(re.match(r"[^\s\"']*\s+\S*etcd(?:ctl|utl)?\s", line) for line in assigned):
        return False  # variables before a command
    if name.endswith((".env", "/etcd", "etcd.conf")):
        return bool(assigned)
    return bool(assigned) and all(ASSIGNED.match(x) or BESIDE_VARIABLES.match(x) for x in lines)


def _path_before(text: str, start: int, end: int) -> str:
    """The path in the last line before a file, such as `vi /etc/etcd/etcd.conf`. Comments between
    them belong to the file."""
    for line in reversed(text[start:end].splitlines()):
        if found := EDITED.search(line):
            return found[1]
        if line.strip() and not line.lstrip().startswith("#"):
            return ""
    return ""
