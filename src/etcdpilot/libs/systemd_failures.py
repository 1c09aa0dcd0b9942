"""The ways in which a service of systemd fails. The table is in systemd_failures.toml."""

import re
import tomllib
from collections.abc import Mapping, Sequence
from functools import cache
from pkgutil import get_data
from typing import NamedTuple


class ServiceFailure(NamedTuple):
    """Holds one row. The head of the table explains the fields."""

    name: str
    pattern: str
    sentence: str
    directives: Mapping[str, str] = {}
    is_certain: bool = False


@cache
def failures(group: str = "endings") -> dict[str, ServiceFailure]:
    table = tomllib.loads((get_data(__package__, "systemd_failures.toml") or b"").decode())
    return {name: ServiceFailure(name, **row) for name, row in table[group].items()}


def failure_in(lines: Sequence[str]) -> tuple[ServiceFailure, str] | None:
    """Return the most specific failure in systemd's lines about one run, with its line."""
    if not lines:
        return None
    pairs = ((failure, line) for failure in failures().values() for line in lines)
    return next(((each, line) for each, line in pairs if re.search(each.pattern, line)), None)
