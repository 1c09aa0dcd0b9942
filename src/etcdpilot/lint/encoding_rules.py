"""Rules about how a file was saved or copied: encodings, line ends, and characters that only look
like plain ones."""

from codecs import BOM_UTF8
from collections.abc import Iterator

from etcdpilot.libs.saved_text import encoding_of
from etcdpilot.lint.etcd_starts import Texts
from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.texts import LOOKALIKE, Correction, Edit, LintFinding, Place
from etcdpilot.lint.unit_lines import variables_in
from etcdpilot.lint.unparsed_lines import understood_lines
from etcdpilot.model.advice import Advice, Command

READ_BY = {
    FragmentKind.UNIT: "systemd",
    FragmentKind.ENVIRONMENT: "systemd",
    FragmentKind.SHELL: "A shell",
}


def saving_findings(texts: Texts) -> Iterator[LintFinding]:
    yield from lookalikes(texts)
    for fragment in texts.fragments:
        if fragment.is_whole_file and fragment.kind in READ_BY:
            yield from encodings(fragment)
            yield from marked_first_line(fragment)


def lookalikes(texts: Texts) -> Iterator[LintFinding]:
    """The other rules have read them as what they look like."""
    suspects = [each for each in texts.documents if not each.text.isascii()]
    understood = understood_lines(texts) if suspects else {}
    places = (each.place for start in texts.starts for each in start.settings)
    option_starts = {(place.document, place.start) for place in places}
    for document in suspects:
        for found in LOOKALIKE.finditer(document.text):
            place = Place(document, *found.span())
            if place.line not in understood[document] or place.is_in_comment:
                continue
            what, plain = {
                "dash": ("a long dash", "--"),
                "space": ("a no-break space", " " * len(found[0])),
                "quotes": ("typographic quotes", f'"{found[0][1:-1]}"'),
            }[found.lastgroup or ""]
            odd = next(letter for letter in found[0] if not letter.isascii())
            yield LintFinding(
                "LINT-008",
                place,
                "this line",
                f"has {what} (U+{ord(odd):04X}), as web pages and word processors write it",
                "Programs take it for a part of a word.",
                "Write a plain space." if plain.isspace() else f"Write {plain}.",
                edits=(Edit(place, plain),),
                correction=Correction.LONG_DASH
                if (document, place.start) in option_starts
                else None,
            )


def encodings(fragment: Fragment) -> Iterator[LintFinding]:
    saved, name = fragment.document.saved, fragment.document.name
    encoding = encoding_of(saved)[1].upper()
    remedy: Advice
    if encoding != "UTF-8":
        what, why = f"is saved as {encoding[:6]}", f"{READ_BY[fragment.kind]} cannot read it."
        remedy = "Save it as UTF-8, without a byte-order mark."
    elif fragment.kind is not FragmentKind.SHELL or fragment.is_procfile:
        return
    elif b"\r" in saved:
        what = "has Windows line ends"
        why = (
            "A shell takes the CR for a part of the last word, and a backslash does not join lines."
        )
        remedy = "Save it with Unix line ends: " + Command.shell(
            "perl -pi -e 's/\\r\\n?/\\n/g' {}", name
        )
    elif saved.startswith(BOM_UTF8):
        what, why = (
            "begins with a byte-order mark",
            "A shell takes it for a part of the first word.",
        )
        remedy = "Save it as UTF-8 without the mark."
    else:
        return
    yield LintFinding("LINT-008", fragment.place(0, 0), "the file", what, why, remedy)


def marked_first_line(fragment: Fragment) -> Iterator[LintFinding]:
    """Not corrected: the option would take effect, and it may be the data directory."""
    if fragment.kind is FragmentKind.ENVIRONMENT and fragment.document.saved.startswith(BOM_UTF8):
        first = next(variables_in(fragment), None)
        if first is not None and first.place.line == 1:
            yield LintFinding(
                "LINT-003",
                first.place,
                first.name,
                "has a byte-order mark before it",
                "systemd ignores such a line in an environment file.",
                "Check that the value is right for this member, and save the file as UTF-8 without the mark.",
            )
