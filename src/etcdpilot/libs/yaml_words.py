"""Writes texts as YAML, without the parser, which is slow to import."""

import json
import re

PLAIN = re.compile(r"[A-Za-z/][A-Za-z0-9._/@+-]*|~/[A-Za-z0-9._/@+-]*|[0-9]+(\.[0-9]+){2,}")
WORDS = frozenset(("true", "false", "null", "yes", "no", "on", "off", "y", "n"))


def plain_or_quoted(text: str) -> str:
    """The text as a YAML value. It is quoted if a YAML reader could take it for something else."""
    plain = PLAIN.fullmatch(text) and text.lower() not in WORDS
    return text if plain else json.dumps(text, ensure_ascii=False)
