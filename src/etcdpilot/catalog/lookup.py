"""Reads the entries of the catalogue, and finds the entry for a message."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping
from copy import replace
from enum import Enum, auto
from functools import cache, lru_cache
from pkgutil import get_data
from typing import Any

from msgspec import Struct

from etcdpilot.model.advice import SOME_MEMBER, Act, Advice, Command, instruct, with_commands

FILES = "load clients discovery tls host membership options data peers systemd internal harmless"
NEIGHBOURS = "kubernetes distributions bitnami applications"
RANKS = ("always", "phrases", "fallback")

LONGEST = 4000  # characters of a message that are searched
WORD = re.compile(r"[a-z]+")
SYNTAX = {r"\{\}": r'([^\s"]{1,255})', r"\{…\}": r"(.{1,1000}?)", r"\$": "$", '"': r'\\*"'}


# Reads the entries of the catalogue.
#
# In a file, `[CURE]` has what its entries `[CURE.ID]` share. The keys are the fields of
# `CatalogEntry`, and three lists of phrases, one on each line. The first phrase that matches wins:
#
# 1. `always`: the message decides, whatever error follows it.
# 2. `phrases`: the message or its error.
# 3. `fallback`: a message that counts only if its error says nothing better.
#
# A phrase consists of whole words, in either case. `…` is any text, `{}` a word to keep, `{…}` a
# text to keep, and `$` the end. In advice, `etcdpilot …` in backticks is a `Command`. `does` names
# the `Act`s that `todo` asks a person to do by hand, such as "stop set_aside".
#
# A harmless entry says in `harmless_if` when it is harmless, and in `todo` what to do otherwise. An
# entry without phrases is reached through `becomes`, or from `log_summary.py`.


class MessageKind(Enum):
    """The more urgent ones come first."""

    FAILURE = auto()  # it ends a member, or keeps it from working
    INTERNAL = auto()  # one of etcd's checks of itself
    UNKNOWN = auto()
    GENERIC = auto()  # it names a step, and only the error after it has the cause
    WARNING = auto()
    CLIENT = auto()
    HARMLESS = auto()


class Outlook(Enum):
    LASTS = auto()
    PASSES = auto()  # the member waits for another program, and continues by itself
    DEPENDS_ON_DNS = auto()  # it lasts, unless the name is new
    HIDES_ANOTHER = auto()  # a handshake failed; certificates or other logs may tell why


class CatalogEntry(Struct, frozen=True):
    id: str
    cure: str
    kind: MessageKind
    ranked_phrases: tuple[tuple[int, str], ...]
    meaning: str  # without a full stop; "it" is the member, and {0} the first text that was kept
    todo: Advice  # right for any cluster
    with_file: Advice  # for a cluster with a cluster file; by default `todo`
    options: tuple[str, ...]
    follows: tuple[str, ...]  # the entries, cures or kinds of which it can be a consequence
    fault: str  # the name of a `StartFault`
    outlook: Outlook
    until: str = ""  # the entry whose line shows that this one is over
    grpc_code: str = ""
    methods: str = ""  # of gRPC, for which etcd's metrics count it with that code
    quotes_line: bool = False  # the meaning needs the line beside it
    at_info: bool = False  # it can end another entry, and counts also at the level `info`
    is_step: bool = False  # it is normal, and a fault only as long as `until` does not follow
    is_symptom: bool = False  # many causes end in it, so any other message says more
    by_probes: bool = False  # a member also logs it when it refuses one of etcdpilot's checks
    harmless_if: str = ""  # a clause
    becomes: str = ""  # the entry that it is if one process logs it for more than `after_minutes`
    after_minutes: int = 0

    def can_follow(self, cause: CatalogEntry) -> bool:
        names = {cause.id, cause.cure, cause.kind.name.lower()}
        return cause.id != self.id and not names.isdisjoint(self.follows)


@cache
def entries() -> Mapping[str, CatalogEntry]:
    """Return the entries for etcd's own messages by ID, in the order in which they are tried."""
    return {each.id: each for name in FILES.split() for each in read_entries(f"entries/{name}")}


@cache
def all_entries() -> Mapping[str, CatalogEntry]:
    """Add the messages of the programs around etcd. A log of etcd alone does not need them."""
    own = dict(entries())
    for name, keys in read_tables("neighbours/wordings")["also"].items():
        phrases = own[name].ranked_phrases + take_phrases(keys)
        own[name] = replace(own[name], ranked_phrases=phrases)
    return {
        x.id: x for name in NEIGHBOURS.split() for x in read_entries(f"neighbours/{name}")
    } | own


def read_tables(name: str) -> dict[str, Any]:
    return tomllib.loads((get_data(__package__, f"{name}.toml") or b"").decode())


def read_entries(name: str) -> list[CatalogEntry]:
    result = []
    for cure, table in read_tables(name).items():
        shared = {key: value for key, value in table.items() if not isinstance(value, dict)}
        result += [parse_entry(x, cure, shared | table[x]) for x in table if x not in shared]
    return result


def take_phrases(keys: dict[str, Any]) -> tuple[tuple[int, str], ...]:
    lists = [keys.pop(rank, "").splitlines() for rank in RANKS]
    return tuple((rank, x) for rank, phrases in enumerate(lists) for x in phrases)


def parse_entry(name: str, cure: str, keys: dict[str, Any]) -> CatalogEntry:
    todo = keys.pop("todo")
    if condition := keys.get("harmless_if"):
        todo = f"Nothing, if {condition}. Otherwise {todo}"
    acts = [Act[each.upper()] for each in keys.pop("does", "").split()]
    return CatalogEntry(
        id=name,
        cure=cure,
        kind=MessageKind[keys.pop("kind", "failure").upper()],
        ranked_phrases=take_phrases(keys),
        todo=parse_advice(todo, *acts),
        with_file=parse_advice(keys.pop("with_file", todo), *acts),
        options=tuple(keys.pop("options", "").split()),
        follows=tuple(keys.pop("follows", "").split()),
        fault=keys.pop("fault", "other").upper(),
        outlook=Outlook[keys.pop("outlook", "lasts").upper()],
        **keys,
    )


@cache
def parse_advice(text: str, *acts: Act) -> Advice:
    return with_commands(
        instruct(text, *acts, on=[SOME_MEMBER]),
        lambda words: Command(words, selects="FILE" not in words),
    )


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
        from etcdpilot.model.etcd.etcd_options import option, option_name  # not part of the client

        names = map(option_name, self.values)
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
