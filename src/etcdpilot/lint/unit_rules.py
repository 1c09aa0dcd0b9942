"""Rules about systemd units that start etcd, and about how systemd reads environment files."""

import posixpath
import re
from collections import defaultdict
from collections.abc import Iterator
from math import inf

from etcdpilot.lint.etcd_starts import Texts
from etcdpilot.lint.fragments import LINE_OF_VARIABLES, Fragment, FragmentKind
from etcdpilot.lint.start_settings import PLACEHOLDER, EtcdStart
from etcdpilot.lint.texts import Correction, Document, Edit, LintFinding, Place
from etcdpilot.lint.unit_lines import Unit, UnitSetting, command_words, split_comment
from etcdpilot.lint.value_rules import NUMBERS
from etcdpilot.model.advice import Command
from etcdpilot.model.etcd.etcd_option_table import OptionKind
from etcdpilot.model.etcd.etcd_options import option, option_name
from etcdpilot.model.findings import Severity

# A member that runs uses the value with the comment, and would lose its data with another one.
NAME_ITS_DATA = ("ETCD_DATA_DIR", "ETCD_WAL_DIR", "ETCD_NAME")
ANY_DIRECTORY = "*"
SHELL_WORDS = re.compile(r"&&|\|\|?|\d?>>?|\d?>&\d|&|<|\$\(.*|`.*")


def unit_findings(texts: Texts) -> Iterator[LintFinding]:
    """Everything about the units that start etcd."""
    starts = defaultdict(list)
    for each in texts.starts:
        starts[each.fragment].append(each)
    written = {
        posixpath.basename(each.path): each.path
        for each in texts.fragments
        if each.kind is FragmentKind.ENVIRONMENT
    }
    created = created_directories(texts)
    for unit in texts.units:
        programs = [each.place.start for each in starts[unit.fragment] if each.last_word]
        entries = (x for x in unit.all("ExecStart") if x.place.end >= min(programs, default=inf))
        start = next(entries, None)
        if start is None:
            if any("etcd" in each.place.text for each in unit.all("ExecStart")):
                yield from broken_lines(unit, [])  # a cut within quotes hides the whole command
            continue
        yield from broken_lines(unit, starts[unit.fragment])
        yield from shell_syntax(unit, start)
        yield from endless_restarts(unit)
        yield from own_conflict(unit)
        yield from environment_files(unit, written)
        if unit.fragment.document in created:
            yield from working_directory(
                unit, created[unit.fragment.document], starts[unit.fragment]
            )


def broken_lines(unit: Unit, starts: list[EtcdStart]) -> Iterator[LintFinding]:
    """A backslash too many or too few."""
    # Behind a flag with its value, etcd refuses any other word. Elsewhere, the word may be meant.
    flags = (x for start in starts for x in start.flags)
    flag_ends = {each.place.end for each in flags if each.place.text != each.written}
    for place in unit.joined:
        stops_etcd = place.text.strip() and flag_ends & {place.start, place.start - len(" \\")}
        text = place.document.text
        next_line = line_at(place.document, text.find("\n", place.start) + 1)
        if place.text.lstrip().startswith("\\"):
            what = f"ends with a backslash, which makes {next_line} a part of this command"
            why = (
                f"etcd stops with: '{next_line}' is not a valid flag. systemd ignores this setting."
            )
            remedy = "Remove the backslash."
        elif "#" in place.text:
            what = "has a comment after the backslash"
            why = "systemd then passes the comment to etcd, and does not join the next line."
            remedy = "Remove the comment, or give it a line of its own."
        else:
            what = "has spaces after the backslash"
            why = "systemd then does not join the next line, and etcd starts without its options."
            remedy = "Remove the spaces."
        last = place.before
        line = last.whole_lines.text.strip().removesuffix("\\").split()
        option = next(
            (word.partition("=")[0] for word in line if word.startswith("-")), "ExecStart"
        )
        yield LintFinding(
            "LINT-005",
            place,
            option,
            what,
            why,
            remedy,
            edits=(Edit(place, ""),),
            correction=Correction.BACKSLASH if stops_etcd else None,
        )
    for place in unit.cut:
        line_start = place.end + 1
        flag = re.split(r"[\s=]", line_at(place.document, line_start), maxsplit=1)[0]
        yield LintFinding(
            "LINT-005",
            Place(place.document, line_start, line_start),
            flag,
            "is not part of the command, because the line before it does not end with a backslash",
            "systemd ignores the line, and etcd starts without the option.",
            "Add a backslash at the end of the line before it.",
            edits=(Edit(place, " \\"),),
        )


def line_at(document: Document, start: int) -> str:
    return Place(document, start, start).whole_lines.text.strip()


def shell_syntax(unit: Unit, start: UnitSetting) -> Iterator[LintFinding]:
    """systemd starts programs without a shell."""
    words = command_words(start)
    if words and posixpath.basename(words[0].text) in ("sh", "bash"):
        return
    for word in words:
        if SHELL_WORDS.fullmatch(word.text) or "$(" in word.text:
            yield LintFinding(
                "LINT-005",
                unit.fragment.place(word.start, word.end),
                "ExecStart",
                f"contains {word.text}, which only a shell understands",
                "systemd passes it to etcd as it is.",
                "Remove redirections and pipes: systemd keeps the output (journalctl -u etcd). In place of $(…), "
                "write the value itself.",
            )


def endless_restarts(unit: Unit) -> Iterator[LintFinding]:
    """A member that was removed from its cluster exits with 0."""
    restart = unit.find("Restart")
    is_ours = unit.fragment.document.is_ours  # it stops a removed member itself
    if restart and restart.value == "always" and not is_ours:
        yield LintFinding(
            "LINT-006",
            restart.place,
            "Restart",
            "is always",
            "A member that was removed from its cluster exits without an error. systemd would restart it in a loop.",
            "Write Restart=on-failure.",
            edits=(Edit(restart.value_place, "on-failure"),),
            severity=Severity.WARNING,
        )


def own_conflict(unit: Unit) -> Iterator[LintFinding]:
    name = posixpath.basename(unit.fragment.path)
    for entry in unit.all("Conflicts"):
        if name and entry.value == name:
            yield LintFinding(
                "LINT-005",
                entry.place,
                "Conflicts",
                "names the unit itself, which systemd ignores",
                remedy="Remove the line.",
                edits=(Edit(entry.place.whole_lines, ""),),
                severity=Severity.INFO,
            )


def environment_files(unit: Unit, written: dict[str, str]) -> Iterator[LintFinding]:
    """In a guide, the unit should read the file that the guide writes. `written`: their paths by
    name."""
    for entry in unit.all("EnvironmentFile"):
        path = entry.value.lstrip("-")
        other = written.get(posixpath.basename(path), "")
        is_guide = unit.fragment.is_example and other.startswith("/")
        if is_guide and other != path:
            outcome = (
                "reads no options from it" if entry.value.startswith("-") else "does not start"
            )
            yield LintFinding(
                "LINT-006",
                entry.place,
                "EnvironmentFile",
                f"is {path}, but the file is written to {other}",
                f"If the file is missing, the service {outcome}.",
                f"Write {other}.",
                edits=(Edit(entry.value_place, entry.value.replace(path, other)),),
            )


def working_directory(
    unit: Unit, created: set[str], starts: list[EtcdStart]
) -> Iterator[LintFinding]:
    """systemd does not create it. Only a guide shows whether anybody does."""
    entry = unit.find("WorkingDirectory")
    if not entry or entry.value.startswith(("-", "~", "%")) or not unit.fragment.is_example:
        return
    path = posixpath.normpath(entry.value)
    states = [posixpath.join("/var/lib", each.value) for each in unit.all("StateDirectory")]
    is_known = PLACEHOLDER.search(path) is None
    if not is_known or path in states or {path, ANY_DIRECTORY} & created:
        return
    is_fixed = all((each.value("data-dir") or "").startswith("/") for each in starts)
    yield LintFinding(
        "LINT-006",
        entry.place,
        "WorkingDirectory",
        f"is {entry.value}, which no command here creates",
        "If the directory is missing, the service fails with status=200/CHDIR.",
        "Create it for the user of the service: "
        + Command.shell("install -d -m 700 -o USER {}", path)
        + ". Or write a dash "
        "before the path: etcd creates its data directory itself.",
        edits=(Edit(entry.value_place, f"-{entry.value}"),) if is_fixed else (),
    )


def created_directories(texts: Texts) -> dict[Document, set[str]]:
    """For each document with commands, what `mkdir` and `install -d` create. A package of etcd may
    create any directory."""
    created: dict[Document, set[str]] = {}
    for command in texts.commands:
        if command.fragment.kind is not FragmentKind.SHELL:
            continue
        own = created.setdefault(command.fragment.document, set())
        words = [word.text for word in command.words]
        if command.program in ("yum", "dnf", "apt", "apt-get", "zypper"):
            if "install" in words and any(word.startswith("etcd") for word in words):
                own.add(ANY_DIRECTORY)
        elif command.program == "mkdir" or (command.program == "install" and "-d" in words):
            for path in map(posixpath.normpath, words[1:]):
                own.update(path[: end.start()] or "/" for end in re.finditer("/|$", path))
    return created


def variable_findings(texts: Texts) -> Iterator[LintFinding]:
    for fragment in texts.fragments:
        if fragment.kind is FragmentKind.ENVIRONMENT:
            for line in LINE_OF_VARIABLES.finditer(fragment.text, fragment.start, fragment.end):
                if line["name"] is None:
                    yield from without_value(fragment, line)
                elif line["name"].startswith("ETCD_") and line["written"] == line["name"]:
                    yield from comment_in_value(fragment, line)
                    yield from open_quote(fragment, line)


def without_value(fragment: Fragment, line: re.Match[str]) -> Iterator[LintFinding]:
    if found := re.match(r"[ \t]*(ETCD_\w+|--[a-z][a-z-]*)", line[0]):
        name = "ETCD_" + found[1].removeprefix("ETCD_").strip("-").upper().replace("-", "_")
        yield LintFinding(
            "LINT-005",
            fragment.place(*line.span()),
            found[1],
            "is not in the form NAME=value",
            "systemd ignores such a line in an environment file.",
            f"Write {name}=….",
        )


def comment_in_value(fragment: Fragment, line: re.Match[str]) -> Iterator[LintFinding]:
    value, comment = split_comment(line["value"])
    if not comment:
        return
    place = fragment.place(line.start("name"), line.end())
    remedy = "Give the comment a line of its own."
    edits: tuple[Edit, ...] = (Edit(place, f"{comment}\n{line['name']}={value}"),)
    if line["name"] in NAME_ITS_DATA:
        edits = ()
        remedy += " If the member has run with this line, first see where its data is."
    known = option(option_name(line["name"]))
    is_refused = known and known.kind in (OptionKind.BOOL, OptionKind.DURATION, *NUMBERS)
    yield LintFinding(
        "LINT-005",
        place,
        line["name"],
        "has a comment behind its value",
        "systemd and Docker make the comment a part of the value.",
        remedy,
        edits=edits,
        correction=Correction.COMMENT_IN_VALUE if is_refused else None,
    )


def open_quote(fragment: Fragment, line: re.Match[str]) -> Iterator[LintFinding]:
    value = line["value"]
    quote = value[:1]
    if quote in ("'", '"') and (value.count(quote) == 1 or re.search(r"\n[ \t]*ETCD_\w+=", value)):
        first_line = value.partition("\n")[0].rstrip()
        end = line.start("value") + len(first_line)
        is_one_word = re.fullmatch(r""".[^\s'"\\]*[\w/]""", first_line)
        yield LintFinding(
            "LINT-005",
            fragment.place(*line.span("name")),
            line["name"],
            f"has a quote {quote} that is not closed in its line",
            "systemd makes the next lines a part of the value.",
            "Close the quote.",
            edits=(Edit(fragment.place(end, end), quote),) if is_one_word else (),
        )
