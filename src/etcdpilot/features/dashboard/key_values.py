"""Values of keys as text, and the difference between two."""

import difflib
import json

from etcdpilot.console.results.key_value_output import read, value_lines
from etcdpilot.features.dashboard.html import Html, tag
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.kubernetes import read_stored

LONGEST_EDITED = 256 * 1024
MOST_COMPARED = 3000  # lines: the time grows with their square


def shown_text(kv: KeyValue, *, secrets: bool) -> str:
    decoded, hidden = read(kv, secrets=secrets)
    if hidden and decoded is None:
        return "hidden"
    return "\n".join(value_lines(kv.value, decoded, hidden=False))


def is_editable(now: KeyValue) -> bool:
    """Text that a browser gives back as it was. Kubernetes checks its objects itself."""
    if len(now.value) > LONGEST_EDITED or read_stored(now.value) is not None:
        return False
    try:
        text = now.value.decode()
    except UnicodeDecodeError:
        return False
    return "\r" not in text and "\0" not in text


def json_fault(value: bytes) -> str:
    """Why it is not JSON; empty if it is."""
    try:
        json.loads(value)
    except json.JSONDecodeError as error:
        return f"{error.msg}, in line {error.lineno}, column {error.colno}"
    except ValueError, RecursionError:
        return "it cannot be read"
    return ""


def is_json(value: bytes) -> bool:
    """An object or a list. That `5` becomes `five` is no mistake."""
    return value.lstrip()[:1] in (b"{", b"[") and not json_fault(value)


def difference_view(before: KeyValue | None, after: KeyValue | None, *, secrets: bool) -> Html:
    """None: the key does not exist."""
    texts = ["" if kv is None else shown_text(kv, secrets=secrets) for kv in (before, after)]
    # JSON is shown with indentation, which would hide what was typed.
    is_hidden = any(read(kv, secrets=secrets)[1] for kv in (before, after) if kv is not None)
    raw = [kv.value for kv in (before, after) if kv is not None and is_editable(kv)]
    if (
        len(raw) == 2
        and not is_hidden
        and (texts[0] == texts[1] or is_json(raw[0]) != is_json(raw[1]))
    ):
        texts = [each.decode() for each in raw]
    old, new = (text.split("\n") if text else [] for text in texts)
    if old == new:
        return tag("p", "No difference, as far as the value is shown.", class_="why")
    if max(len(old), len(new)) > MOST_COMPARED:
        lines = [*(f"-{each}" for each in old), *(f"+{each}" for each in new)]
    else:
        lines = list(difflib.unified_diff(old, new, lineterm="", n=3))[3:]
    kinds = {"+": "added", "-": "removed"}
    spans = [tag("span", "…" if x[:1] == "@" else x, "\n", class_=kinds.get(x[:1])) for x in lines]
    return tag("pre", spans, class_="difference", tabindex="0")
