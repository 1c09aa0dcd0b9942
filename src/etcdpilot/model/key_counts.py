"""Says by prefix what happens to the keys if one copy of the data replaces another."""

from msgspec import Struct

from etcdpilot.model.sentences import printable
from etcdpilot.model.units import plural


class PrefixCount(Struct, frozen=True):
    """Counts the keys with this prefix that have no longer one in the same list."""

    prefix: bytes
    lost: int  # only before
    changed: int  # on both sides, with different values
    added: int  # only after


class KeyCounts(Struct, frozen=True):
    """Is the result of a comparison. It has neither values nor whole keys."""

    prefixes: tuple[PrefixCount, ...]
    keys_before: int
    keys_after: int
    revision_before: int
    revision_after: int

    @property
    def lost(self) -> int:
        return sum(each.lost for each in self.prefixes)

    @property
    def changed(self) -> int:
        return sum(each.changed for each in self.prefixes)

    @property
    def added(self) -> int:
        return sum(each.added for each in self.prefixes)

    def reversed(self) -> KeyCounts:
        rows = (PrefixCount(x.prefix, x.added, x.changed, x.lost) for x in self.prefixes)
        ranked = tuple(sorted(rows, key=lambda each: -each.lost - each.changed))
        revisions = self.revision_after, self.revision_before
        return KeyCounts(ranked, self.keys_after, self.keys_before, *revisions)

    def label_of(self, row: PrefixCount) -> str:
        is_rest = any(x is not row and x.prefix.startswith(row.prefix) for x in self.prefixes)
        if not row.prefix:
            return "(other keys)" if is_rest else "(no prefix)"
        return printable(row.prefix) + (" (other keys)" if is_rest else "")

    def lines(self, words: tuple[str, str, str] = ("lost", "changed", "added")) -> list[str]:
        """Return a line such as `/app/: 30 keys lost, 2 changed` for each prefix.

        An empty word leaves that number out.
        """
        lines = []
        for row in self.prefixes:
            parts: list[str] = []
            for count, word in zip((row.lost, row.changed, row.added), words, strict=True):
                if count and word:
                    parts.append(f"{count if parts else plural(count, 'key')} {word}")
            if parts:
                lines.append(f"{self.label_of(row)}: {', '.join(parts)}")
        return lines

    def document(self) -> dict[str, object]:
        rows = [
            {"prefix": printable(x.prefix), "lost": x.lost, "changed": x.changed, "added": x.added}
            for x in self.prefixes
        ]
        return {
            "before": {"keys": self.keys_before, "revision": self.revision_before},
            "after": {"keys": self.keys_after, "revision": self.revision_after},
            "lost": self.lost,
            "changed": self.changed,
            "added": self.added,
            "prefixes": rows,
        }
