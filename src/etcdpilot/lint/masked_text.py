"""Makes a text readable for the parsers without moving anything in it: the parts of a template, and
characters that only look like plain ones, are replaced by as many others."""

import re

TEMPLATE_SUFFIXES = (".j2", ".jinja", ".jinja2", ".tmpl", ".tpl", ".template", ".erb", ".in")
# Jinja, Go's templates and ERB. None reaches over the start of another one.
TEMPLATE_PART = re.compile(
    r"\{\{(?:(?!\{\{).)*?\}\}|\{%(?:(?!\{%).)*?%\}|<%(?:(?!<%).)*?%>|(?<!\$)\{#(?:(?!\{#).)*?#\}",
    re.DOTALL,
)
STATEMENT = re.compile(
    r"\{[%#]|<%(?!=)|\{\{-?\s*(?:/\*|\$\w+\s*:?=|(?:if|else|end|range|with|define|block)\b)"
)
ENDING = re.compile(r"\{#|(?:\{[{%]|<%)[-+]?\s*end")
CHOOSING = re.compile(r"(?:\{[{%]|<%)[-+]?\s*el(?:se|s?if)\b")
ALONE = re.compile(r"[ \t]*(?:\n|\Z)")
FILLED_IN = "$_"  # what an expression begins with afterwards: a variable that nobody knows
BLANKS = re.compile(r"[^\n]")

# A web page or a word processor puts these in place of dashes, spaces and quotes.
LOOKALIKE = re.compile(
    r"(?P<dash>(?<![^\s\"'\[,])(?:[\u2010-\u2015\u2212]-?|-[\u2010-\u2015\u2212]|[\u2010-\u2015]{2})(?=[a-z]))"
    r"|(?P<space>(?<!\u00a0)\u00a0++(?= *+[-\\\u2010-\u2015])|(?<=[:\n])[ ]*+\u00a0[ \u00a0]*+|(?<!\u00a0)\u00a0++$)"
    r"|(?P<quotes>(?<==)[\u201c\u201d\u2018\u2019][^\n\"'\u201c\u201d\u2018\u2019]*+[\u201c\u201d\u2018\u2019])",
    re.MULTILINE,
)


def masked(text: str) -> str:
    return LOOKALIKE.sub(_plain, TEMPLATE_PART.sub(_Masker(text), text))


def is_template(text: str) -> bool:
    return TEMPLATE_PART.search(text) is not None


def has_branches(text: str) -> bool:
    """Whether two of its lines may exclude each other."""
    return any(STATEMENT.match(part[0]) for part in TEMPLATE_PART.finditer(text))


def without_template_suffix(name: str) -> str:
    stem, dot, suffix = name.rpartition(".")
    return stem if dot + suffix in TEMPLATE_SUFFIXES else name


def blank(text: str) -> str:
    return BLANKS.sub(" ", text)


def _plain(found: re.Match[str]) -> str:
    if found.lastgroup == "quotes":
        return f'"{found[0][1:-1]}"'
    return ("-" if found.lastgroup == "dash" else " ") * len(found[0])


class _Masker:
    """An expression becomes a variable, and so does a statement that chooses a value. Other
    statements become spaces. A line with nothing else leaves no trace in the result, so it must not
    end a command that is continued."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.continued_until: int | None = None

    def __call__(self, part: re.Match[str]) -> str:
        before = self.text[max(0, part.start() - 200) : part.start()].rstrip(" \t")
        begins_line = before.endswith("\n") or not before
        is_alone = begins_line and ALONE.match(self.text, part.end())
        is_glued = self.text[part.start() - 1 : part.start()].strip() and not ENDING.match(part[0])
        if not is_alone and (is_glued or CHOOSING.match(part[0]) or not STATEMENT.match(part[0])):
            return FILLED_IN.ljust(len(part[0]), "_")
        if not is_alone:
            return " " * len(part[0])
        previous_end = part.start() - (min(200, part.start()) - len(before)) - 1
        if before.endswith("\\\n") or previous_end == self.continued_until:
            if not STATEMENT.match(part[0]):
                return FILLED_IN.ljust(len(part[0]), "_")  # the last flags
            self.continued_until = part.end()
            return " " * (len(part[0]) - 1) + "\\"
        return blank(part[0])
