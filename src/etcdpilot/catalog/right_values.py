"""Says what would be right, for a message about a wrong option or value."""

import re
from contextlib import suppress

from etcdpilot.catalog.lookup import Match
from etcdpilot.model.etcd.etcd_option_table import Option, OptionKind
from etcdpilot.model.etcd.etcd_options import BY_NAME, describe_absence, nearest
from etcdpilot.model.etcd.etcd_values import check_value
from etcdpilot.model.etcd.versions import Version

NEWEST = Version(3, 999, 0)
# A cluster file takes these with a unit, but etcd itself does not.
UNITS = (OptionKind.BYTES, OptionKind.MEGABYTES, OptionKind.MILLISECONDS, OptionKind.SECONDS)


def right_value(match: Match) -> str:
    """Return whole sentences, or nothing."""
    options = [BY_NAME[name] for name in match.options]
    if match.entry.id == "unknown-flag":
        return right_name(match.values[0])
    if match.entry.id not in ("invalid-value", "no-value", "yaml-type"):
        choices = (
            each for each in options if each.choices and match.entry.cure == "correct-option"
        )
        return " ".join(f"`{each.name}` takes {form_of(each)}." for each in choices)
    if not options or options[0].name == "config-file":
        return ""
    option = options[0]
    form = form_of(option, in_file=match.entry.id == "yaml-type")
    if match.entry.id == "invalid-value":
        with suppress(ValueError):
            right = check_value(option, match.values[0], NEWEST)
            form += f": write {right}" if right != match.values[0] else ""
    return f"`{option.name}` takes {form}."


def form_of(option: Option, *, in_file: bool = False) -> str:
    if option.choices:
        return "one of " + ", ".join(re.sub(r"[@!]\S+", "", option.choices).split())
    if option.kind in UNITS:
        return f"a plain number of {option.kind.name.lower()}"
    if option.kind is OptionKind.URLS:
        return "URLs of the form http://10.0.0.1:2379, in one text with commas and no spaces"
    if in_file and option.kind is OptionKind.DURATION:
        return "a plain number of nanoseconds"
    if in_file and option.name in ("log-outputs", "cipher-suites"):
        return "a list in brackets"
    is_text = option.kind in (OptionKind.RETENTION, OptionKind.TEXT)
    return str(option.kind.value) + (", in quotes" if in_file and is_text else "")


def right_name(name: str) -> str:
    known, other = BY_NAME.get(name), nearest(name, NEWEST)
    fact = f"It {describe_absence(name, NEWEST)}." if known and (known.since or known.until) else ""
    return f"{fact} Did you mean `{other}`?".strip() if other and other != name else fact
