"""Rules about lines of environment files that systemd reads differently than a shell."""

import re
from collections.abc import Iterator

from etcdpilot.lint.fragments import LINE_OF_VARIABLES, Fragment, FragmentKind
from etcdpilot.lint.starts import Texts
from etcdpilot.lint.texts import Correction, Edit, LintFinding
from etcdpilot.lint.units import split_comment
from etcdpilot.lint.value_rules import NUMBERS
from etcdpilot.model.etcd.etcd_option_table import OptionKind
from etcdpilot.model.etcd.etcd_options import option

# A member that runs uses the value with the comment, and would lose its data with another one.
NAME_ITS_DATA = ("ETCD_DATA_DIR", "ETCD_WAL_DIR", "ETCD_NAME")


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
    known = option(line["name"].removeprefix("ETCD_").lower().replace("_", "-"))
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
