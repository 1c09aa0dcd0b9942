"""Answers questions about etcd's options: which release has which, and under what name."""

import re
from collections.abc import Mapping
from difflib import get_close_matches
from functools import cache

from etcdpilot.model.etcd.etcd_option_table import OPTIONS, Option, is_since
from etcdpilot.model.etcd.versions import Version

TRUE = ("true", "t", "1")
BY_NAME = {option.name: option for option in OPTIONS}
# Names from before 3.4, and the options that took their place. etcd still accepts the first group
# as flags, without any effect.
IGNORED_FLAGS = {
    "config": "config-file",
    "peer-election-timeout": "election-timeout",
    "peer-heartbeat-interval": "heartbeat-interval",
    **dict.fromkeys(("cluster-active-size", "cluster-remove-delay", "cluster-sync-interval")),
    **dict.fromkeys(("max-result-buffer", "max-retry-attempts", "retry-interval")),
    **dict.fromkeys(("force", "snapshot", "v", "vv")),
}
FORMER_NAMES = IGNORED_FLAGS | {
    "addr": "advertise-client-urls",
    "bind-addr": "listen-client-urls",
    "ca-file": "trusted-ca-file",
    "peer-addr": "initial-advertise-peer-urls",
    "peer-bind-addr": "listen-peer-urls",
    "peer-ca-file": "peer-trusted-ca-file",
    "peers": "initial-cluster",
    "peers-file": "initial-cluster",
}


def option(name: str) -> Option | None:
    """The option with this name, without dashes, from any release."""
    return BY_NAME.get(name)


def available(name: str, version: Version) -> bool:
    """Whether the release has this option."""
    found = BY_NAME.get(name)
    return found is not None and not _is_gone(found, version) and is_since(found.since, version)


@cache
def options_for(version: Version) -> tuple[Option, ...]:
    """All options of the release, including hidden ones."""
    return tuple(each for each in OPTIONS if available(each.name, version))


@cache
def nearest(name: str, version: Version) -> str | None:
    """The most similar option of that release. A renamed option is found by its old name."""
    if name in BY_NAME:
        return _name_in(BY_NAME[name], version)
    if name in FORMER_NAMES:
        return FORMER_NAMES[name]
    if re.search(r"(?:^|[-_])ca[-_]?(?:cert|crt|fi|path|$)", name):  # by spelling, it is the CRL
        return "peer-trusted-ca-file" if "peer" in name else "trusted-ca-file"
    close = get_close_matches(name, [each.name for each in options_for(version)], n=1, cutoff=0.7)
    return close[0] if close else None


def env_name(option: Option) -> str:
    """Its environment variable."""
    return "ETCD_" + option.name.upper().replace("-", "_")


def why_unavailable(name: str, version: Version | None) -> str:
    """Why the release does not have the option, and what to use instead, as the end of a sentence.
    Empty if it has it. Without a version, options of all releases are accepted."""
    found = BY_NAME.get(name)
    if found is None:
        return _unknown(name, version or Version(3, 999, 0))
    if version is None or available(name, version):
        return ""
    if _is_gone(found, version):
        advice = _instead(found, version)
    else:
        other = _name_in(found, version)
        advice = f"write {other}" if other else "remove it, or use a newer release"
    return f"{describe_absence(name, version)}, and the cluster file names {version}; {advice}"


def describe_absence(name: str, version: Version) -> str:
    """Say when an option that this release lacks was added or removed."""
    known = BY_NAME.get(name)
    if known is None:
        return _unknown(name, version)
    if _is_gone(known, version):
        return f"was removed in etcd {known.until}"
    return f"exists from etcd {' and '.join(known.since.split())} on"


def translated(options: Mapping[str, str], version: Version) -> dict[str, str]:
    """The same options with the names of another release, including feature gates.

    Options that the release does not have stay as they are, and are refused later. If an option is
    set under both names, the name of this release counts.
    """
    result: dict[str, str] = {}
    gates: dict[str, str] = {}
    for name, value in options.items():
        found = BY_NAME.get(name)
        if name == "feature-gates":
            gates |= _gates_of(value)
        elif found is None or available(name, version):
            result[name] = value
        elif found.gate and available("feature-gates", version):
            gates.setdefault(found.gate, value)
        elif name == "debug":
            result.setdefault("log-level", "debug" if value.lower() in TRUE else "info")
        else:
            result.setdefault(_name_in(found, version) or name, value)
    return _worded(gates, version) | result


def _is_gone(found: Option, version: Version) -> bool:
    return bool(found.until) and version >= Version.parse(f"{found.until}.0")


def _name_in(found: Option, version: Version) -> str | None:
    """Its name in that release: the new one, or the old one of an option that was not renamed yet;
    not gates."""
    if found.renamed and not found.gate and available(found.renamed, version):
        return found.renamed
    if available(found.name, version):
        return found.name
    older = (each.name for each in OPTIONS if each.renamed == found.name and not each.gate)
    return next((name for name in older if available(name, version)), None)


def _instead(found: Option, version: Version) -> str:
    if found.gate and available("feature-gates", version):
        return f"write feature-gates: {found.gate}=true (or false)"
    if found.name == "debug":
        return "write log-level: debug"
    other = _name_in(found, version)
    return f"write {other}" if other else "remove it"


def _unknown(name: str, version: Version) -> str:
    meant = nearest(name.lower().removeprefix("etcd_").replace("_", "-").strip("-"), version)
    return (
        f"is not an option of etcd; did you mean {meant}?" if meant else "is not an option of etcd"
    )


def _gates_of(text: str) -> dict[str, str]:
    pairs = (part.partition("=") for part in text.split(",") if part.strip())
    return {gate.strip(): value.strip() or "true" for gate, _, value in pairs}


def _worded(gates: Mapping[str, str], version: Version) -> dict[str, str]:
    """Gates as `feature-gates`, or before 3.6 as the options that they were."""
    has_gates = available("feature-gates", version)
    was = {} if has_gates else {each.gate: each.name for each in OPTIONS if each.gate}
    old = {was[gate]: value for gate, value in gates.items() if gate in was}
    beyond = [f"{gate}={value}" for gate, value in gates.items() if gate not in was]
    return old | ({"feature-gates": ",".join(beyond)} if beyond else {})


def option_name(variable: str) -> str:
    """Return `data-dir` for ETCD_DATA_DIR."""
    return variable.removeprefix("ETCD_").lower().replace("_", "-")
