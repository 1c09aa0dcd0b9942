"""Finds the entry for a message."""

import re
from functools import cache, lru_cache

from msgspec import Struct

from etcdpilot.catalog.entry import RANKS, CatalogEntry, all_entries, entries

LONGEST = 4000  # characters of a message that are searched
WORD = re.compile(r"[a-z]+")
SYNTAX = {r"\{\}": r'([^\s"]{1,255})', r"\{…\}": r"(.{1,1000}?)", r"\$": "$", '"': r'\\*"'}


class Match(Struct, frozen=True):
    entry: CatalogEntry
    values: tuple[str, ...]  # what the message names, such as an option or an address
    is_fallback: bool

    @property
    def sentence(self) -> str:
        return self.entry.meaning.format(*self.values)

    @property
    def options(self) -> tuple[str, ...]:
        """The options that the message names, and then those of its entry."""
        from etcdpilot.model.etcd.etcd_options import option  # not part of the client

        names = (x.removeprefix("ETCD_").lower().replace("_", "-") for x in self.values)
        return tuple(dict.fromkeys((*filter(option, names), *self.entry.options)))


def recognise(message: str, *, neighbours: bool = False) -> Match | None:
    """Look up a message together with its error, such as `discovery failed: invalid database`."""
    return _best_match(message[:LONGEST], neighbours)


def recognise_part(text: str) -> Match | None:
    """Look up a few words of a message, if only one entry has them."""
    part = re.compile(rf"\b{re.escape(text)}\b", re.I)
    owners = [x for x in entries().values() if any(part.search(p) for _, p in x.ranked_phrases)]
    return Match(owners[0], ("…", "…"), is_fallback=False) if len(owners) == 1 else None


def stops_with(name: str, *values: str) -> str:
    """Predict how etcd will fail, in the first wording of this entry."""
    _, phrase = entries()[name].ranked_phrases[0]
    return f"etcd stops with: {phrase.replace('{…}', '{}').format(*values)}."


@lru_cache(maxsize=512)
def _best_match(message: str, neighbours: bool) -> Match | None:
    words = set(WORD.findall(message.lower()))
    index = _phrases_by_word(neighbours)
    candidates = [
        candidate
        for word in words & index.keys()
        for needed, candidate in index[word]
        if needed <= words
    ]
    for rank, _, phrase, entry in sorted(candidates):
        if found := _pattern(phrase).match(message):
            values = tuple(each.rstrip("\\") for each in found.groups())
            return Match(entry, values, RANKS[rank] == "fallback")
    return None


Index = dict[str, list[tuple[set[str], tuple[int, tuple[int, int], str, CatalogEntry]]]]


@cache
def _phrases_by_word(neighbours: bool) -> Index:
    """File each phrase under its longest word, so that a message is compared with only a few."""
    index: Index = {}
    known = all_entries() if neighbours else entries()
    phrases = ((x, *each) for x in known.values() for each in x.ranked_phrases)
    for number, (entry, rank, phrase) in enumerate(phrases):
        place = (
            neighbours and RANKS[rank] == "fallback" and not _is_about_connection(entry),
            number,
        )
        words = WORD.findall(phrase.lower())
        index.setdefault(max(words, key=len), []).append((set(words), (rank, place, phrase, entry)))
    return index


def _is_about_connection(entry: CatalogEntry) -> bool:
    """The error of a connection says more than the neighbour's words around it."""
    return entry.cure in ("no-answer", "handshakes") and not entry.is_symptom


@cache
def _pattern(phrase: str) -> re.Pattern[str]:
    """Compile a phrase. Its gaps are atomic, so that no line can make the search slow."""
    expression = re.escape(phrase)
    for sign, meaning in SYNTAX.items():
        expression = expression.replace(sign, meaning)
    return re.compile("".join(f"(?>.*?{x})" for x in expression.split("…")), re.I | re.S)
