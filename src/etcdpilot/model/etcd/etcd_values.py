"""Checks values of etcd's options, and converts them to the form that etcd needs.

etcd accepts many wrong values without a warning. For example, a retention of `1h` in revision mode
means 3,600,000,000,000 revisions, so that nothing is ever compacted.
"""

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from decimal import Decimal
from difflib import get_close_matches
from typing import assert_never
from urllib.parse import urlsplit

from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.etcd.etcd_option_table import GATE_RELEASES, Option, OptionKind, is_since
from etcdpilot.model.etcd.versions import Version

TRUE = ("true", "t", "1", "yes", "on")
FALSE = ("false", "f", "0", "no", "off")
PLAIN = re.compile(r"[0-9]{1,18}")
SIZE = re.compile(r"(-?[0-9]{1,30}(?:\.[0-9]{1,30})?) *([A-Za-z]*)")
UNITS = {"": 1, "B": 1} | {
    name: base**power
    for power, letter in enumerate("KMGT", start=1)
    for name, base in ((f"{letter}iB", 1024), (f"{letter}i", 1024), (f"{letter}B", 1000))
}
PART = re.compile(r"([0-9]{1,30}(?:\.[0-9]*)?|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h)")
NANOSECONDS = {
    "ns": 1,
    "us": 10**3,
    "µs": 10**3,
    "μs": 10**3,
    "ms": 10**6,
    "s": 10**9,
    "m": 60 * 10**9,
    "h": 3600 * 10**9,
}
FREE_TEXTS = (OptionKind.TEXT, OptionKind.PATH, OptionKind.JSON)
TOO_FEW_BYTES = {"quota-backend-bytes": 16384, "max-request-bytes": 2048}
ROTATION_KEYS = {
    "maxsize": int,
    "maxage": int,
    "maxbackups": int,
    "localtime": bool,
    "compress": bool,
}


class NameInListenUrl(ValueError):
    """A URL to listen on has a host name, where etcd needs an IP address."""


def check_value(option: Option, text: str, version: Version | None = None) -> str:  # noqa: C901 - one case for each
    """The value as etcd wants it: bytes for `8GiB`, milliseconds for `100ms`, `true` for `yes`.

    ValueError says what is wrong, as the end of a sentence that begins with the option. Without a
    version the newest rules hold.
    """
    text = text.strip()
    if any(ord(letter) < 32 or ord(letter) == 127 for letter in text):
        raise ValueError("must not contain line breaks or control characters")
    match option.kind:
        case OptionKind.BOOL:
            return _boolean(text)
        case OptionKind.INT | OptionKind.UINT:
            return _within(option, _whole(text))
        case OptionKind.BYTES:
            return _within(option, _size(text))
        case OptionKind.MEGABYTES:
            return _within(option, int(text) if PLAIN.fullmatch(text) else _megabytes(text))
        case OptionKind.MILLISECONDS:
            return _within(option, _in_units(text, "ms"))
        case OptionKind.SECONDS:
            return _within(option, _in_units(text, "s"))
        case OptionKind.DURATION:
            return _duration(text)
        case OptionKind.RETENTION:
            return text if PLAIN.fullmatch(text) else _duration(text)
        case OptionKind.CHOICE:
            return _chosen(option, text, version)
        case OptionKind.URLS:
            return ",".join(_url(option, part) for part in _parts(text))
        case OptionKind.ORIGINS:
            return text if text == "*" else ",".join(_url(option, part) for part in _parts(text))
        case OptionKind.LIST:
            return _list(option, text, version)
        case OptionKind.GATES:
            return ",".join(_gate(part, version) for part in _parts(text))
        case OptionKind.JSON:
            return _json(text)
        case OptionKind.PATH:
            return _path(text)
        case OptionKind.TEXT:
            return text
        case _:
            assert_never(option.kind)


def check_together(values: Mapping[str, str]) -> dict[str, str]:
    """Options that cannot be combined, each with the reason as the end of a sentence."""
    wrong: dict[str, str] = {}
    retention, mode = (
        values.get("auto-compaction-retention", "0"),
        values.get("auto-compaction-mode", "periodic"),
    )
    if mode == "revision" and not PLAIN.fullmatch(retention):
        wrong["auto-compaction-retention"] = (
            f"is {retention}, but auto-compaction-mode is revision: write how many revisions to keep, such as 10000"
        )
    least, most = values.get("tls-min-version", "TLS1.2"), values.get("tls-max-version", "")
    if most and least > most:
        wrong["tls-max-version"] = f"is {most}, which is older than tls-min-version {least}"
    if least == "TLS1.3" and values.get("cipher-suites"):
        wrong["cipher-suites"] = (
            "must not be set if only TLS1.3 is allowed, because etcd would not start; remove it"
        )
    gates = values.get("feature-gates", "").split(",")
    if "LeaseCheckpointPersist=true" in gates and "LeaseCheckpoint=true" not in gates:
        wrong["feature-gates"] = (
            "has LeaseCheckpointPersist=true, which also needs LeaseCheckpoint=true"
        )
    return wrong


def why_not_meant(name: str, value: str) -> str:
    """For a value that etcd accepts, but that was surely meant in another unit: the end of a
    sentence that begins with the option. Otherwise empty."""
    number = int(value) if PLAIN.fullmatch(value) else 0
    if name in ("quota-backend-bytes", "max-request-bytes") and 0 < number <= TOO_FEW_BYTES[name]:
        unit = _meant_unit(name, number)
        return (
            f"is {number} bytes, so etcd refuses writes; "
            f"{number} {unit} are {number * UNITS[unit]} bytes"
        )
    if name == "election-timeout" and 0 < number < 20:
        return f"is {number} milliseconds; {number} seconds are {number * 1000}"
    return ""


def _meant_unit(name: str, number: int) -> str:
    larger, smaller = ("GiB", "MiB") if name == "quota-backend-bytes" else ("MiB", "KiB")
    return larger if number <= 100 else smaller


def meant_value(option: Option, text: str) -> str | None:
    """Return the only reading of a wrong value, or None. An empty one stands for the default."""
    readings = get_close_matches(text, [_word(x)[0] for x in option.choices.split()], cutoff=0.85)
    if why_not_meant(option.name, text):
        unit = _meant_unit(option.name, int(text)) if option.kind is OptionKind.BYTES else "s"
        readings = [text + unit]
    elif option.kind not in FREE_TEXTS and (bare := _without_wrapping(text)) not in (text, ""):
        readings = [bare]
    elif option.kind is OptionKind.BOOL and re.fullmatch("(en|dis)abled?", text):
        readings = [str(text.startswith("en"))]
    elif short := re.fullmatch("([0-9]{1,5})([dk])", text):
        readings = [f"{int(short[1]) * 24}h" if short[2] == "d" else f"{short[1]}000"]
    elif option.default and re.fullmatch(f"{re.escape(text)}(ms|s|m|h)(0m)?(0s)?", option.default):
        readings = [option.default]
    with suppress(ValueError):
        (reading,) = readings
        return check_value(option, reading)
    return None if text else ""


def _without_wrapping(text: str) -> str:
    """Undo what templates do to a value: padding, quotes, and Helm's exponents in large numbers."""
    bare = ",".join(part.strip(" \"'") for part in text.split(","))
    if re.fullmatch(r"[0-9](\.[0-9]{1,18})?e\+[01][0-9]", bare):
        return f"{Decimal(bare):f}"
    return bare


def _boolean(text: str) -> str:
    if text.lower() in TRUE:
        return "true"
    if text.lower() in FALSE:
        return "false"
    raise ValueError(f"is {text!r}; write true or false")


def _whole(text: str) -> int:
    plain = text.replace("_", "")
    if not re.fullmatch(r"-?[0-9]{1,20}", plain):
        raise ValueError(f"is {text!r}; write a whole number")
    return int(plain)


def _size(text: str) -> int:
    found = SIZE.fullmatch(text.replace("_", ""))
    if found is None:
        raise ValueError(f"is {text!r}; write a size such as 8GiB, or bytes")
    if found[2] not in UNITS:
        letter = found[2][:1].upper()
        meant = (
            f"{found[1]}{letter}iB or {found[1]}{letter}B"
            if f"{letter}iB" in UNITS
            else "bytes, KiB, MiB or GiB"
        )
        raise ValueError(f"is {text!r}; write {meant}")
    amount = Decimal(found[1]) * UNITS[found[2]]
    if amount != int(amount):
        raise ValueError(f"is {text!r}, which is not a whole number of bytes")
    return int(amount)


def _megabytes(text: str) -> int:
    amount, rest = divmod(_size(text), 2**20)
    if rest:
        raise ValueError("must be a whole number of MiB")
    return amount


def _in_units(text: str, unit: str) -> int:
    """A number without a unit is in etcd's unit."""
    if re.fullmatch(r"-?[0-9]{1,20}", text):
        return int(text)
    length = nanoseconds(text)
    if length % NANOSECONDS[unit]:
        raise ValueError(
            f"is {text!r}; etcd only accepts whole {'milliseconds' if unit == 'ms' else 'seconds'}"
        )
    return int(length) // NANOSECONDS[unit]


def _duration(text: str) -> str:
    """Go's notation, kept as it was written."""
    if text != "0" and not nanoseconds(text) < 2**63:
        raise ValueError(f"is {text!r}, which is too long for etcd")
    return "0s" if text == "0" else text


def nanoseconds(text: str) -> Decimal:
    if text and PART.sub("", text) == "":
        return sum(
            (Decimal(amount) * NANOSECONDS[unit] for amount, unit in PART.findall(text)), Decimal(0)
        )
    if days := re.fullmatch(r"([0-9]{1,5})d", text):
        raise ValueError(f"is {text!r}; etcd does not support days, write {int(days[1]) * 24}h")
    if PLAIN.fullmatch(text):
        raise ValueError(f"is {text!r}; add the unit, such as {text}s or {text}m")
    raise ValueError(f"is {text!r}; write a time such as 10m, 1h30m or 100ms")


def _within(option: Option, number: int) -> str:
    least, most = option.limits or (-(2**63) if option.kind is OptionKind.INT else 0, None)
    if number < least:
        raise ValueError(f"is {number}; the minimum is {least}")
    if most is None:
        most = 2**64 - 1 if option.kind is OptionKind.UINT else 2**63 - 1
    if number > most:
        raise ValueError(f"is {number}; the maximum is {most}")
    return str(number)


def _chosen(option: Option, text: str, version: Version | None) -> str:
    words = [word for word in map(_word, option.choices.split()) if _is_there(word, version)]
    if text in (name for name, _, _ in words) or text == option.default:
        return text
    listed = ", ".join(name for name, _, _ in words)
    raise ValueError(f"is {text!r}; etcd{f' {version}' if version else ''} accepts {listed}")


def _word(word: str) -> tuple[str, str, str]:
    """`name@since!until` in its three parts; `since` in the table's own notation."""
    name, _, until = word.partition("!")
    name, _, since = name.partition("@")
    return name, since.replace(",", " "), until


def _is_there(word: tuple[str, str, str], version: Version | None) -> bool:
    _, since, until = word
    if version is None:
        return not until
    return is_since(since, version) and (not until or version < Version.parse(f"{until}.0"))


def _url(option: Option, text: str) -> str:
    if text.startswith(("unix://", "unixs://")):
        return text
    try:
        url = MemberUrl.parse(text)
    except ValueError as error:
        raise ValueError(f"is wrong: {error}") from error
    if urlsplit(text).path:
        raise ValueError(f"is {text!r}; remove the slash at the end")
    if option.name.startswith("listen-") and not is_address(url.host) and url.host != "localhost":
        raise NameInListenUrl(
            f"is {text!r}; etcd listens on IP addresses only, write the address of {url.host}"
        )
    return str(url)


def _list(option: Option, text: str, version: Version | None) -> str:
    parts = _parts(text)
    if (
        len(parts) > 1
        and option.one_before
        and version
        and not is_since(option.one_before, version)
    ):
        # Earlier releases read the whole text, with its commas, as one name. No client would have
        # matched.
        raise ValueError(
            f"must be a single word before etcd {option.one_before}, and the cluster file names {version}"
        )
    return ",".join(parts)


def _parts(text: str) -> list[str]:
    parts = [part.strip() for part in text.split(",")] if text else []
    if "" in parts:
        raise ValueError(f"is {text!r}, which has an empty part between commas")
    return parts


def gates_for(version: Version) -> tuple[str, ...]:
    """The feature gates of the release."""
    return tuple(gate for gate, since in GATE_RELEASES.items() if is_since(since, version))


def _gate(text: str, version: Version | None) -> str:
    name, _, value = text.partition("=")
    known = gates_for(version) if version else tuple(GATE_RELEASES)
    if name not in known:
        raise ValueError(
            f"has an unknown feature gate {name!r}; known are {', '.join(known) or 'none'}"
        )
    return f"{name}={_boolean(value or 'true')}"


def _json(text: str) -> str:
    """The settings of log rotation; etcd ignores a key that it does not know."""
    try:
        read = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise ValueError(f"is not valid JSON: {error}") from error
    if not isinstance(read, dict):
        raise ValueError("must be a JSON object")
    for key, value in read.items():
        if key not in ROTATION_KEYS:
            raise ValueError(f"has an unknown key {key!r}; known are {', '.join(ROTATION_KEYS)}")
        if type(value) is not (wanted := ROTATION_KEYS[key]):
            raise ValueError(
                f"has {key!r} as {value!r}; write {'true or false' if wanted is bool else 'a whole number'}"
            )
    return json.dumps(read)


def _path(text: str) -> str:
    if text and not text.startswith("/"):
        raise ValueError(f"is {text!r}; write an absolute path")
    return text
