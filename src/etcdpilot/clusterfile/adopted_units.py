"""Sorts the settings of somebody else's unit into those that an adoption keeps, and the rest."""

import re
from collections.abc import Iterable, Mapping

from msgspec import Struct

from etcdpilot.clusterfile.fields import SETTING_VALUE
from etcdpilot.clusterfile.managed_options import RUNTIME_VARIABLE
from etcdpilot.libs.systemd_files import split_words, unit_settings

KEPT = re.compile(
    r"(Limit|OOM|ManagedOOM|CPU|IO|BlockIO|Startup|Tasks|NUMA|Allowed|Syslog|LogRate|IPA)\w+"
    r"|Memory(?!Deny)\w+|Nice|Slice|TimerSlackNSec|TimeoutStopSec|SupplementaryGroups"
    r"|RequiresMountsFor|OnFailure|Environment"
)
# systemd adds up the lines of these. For the others, the last line counts.
LISTS = re.compile(r"CPUAffinity|IPAddress\w+|SupplementaryGroups|RequiresMountsFor|OnFailure")
PER_DEVICE = re.compile(r"(Block)?IO(Device|Read|Write)\w+")
# These name something that the host of a new member may not have.
OF_ONE_HOST = re.compile(rf"{LISTS.pattern}|{PER_DEVICE.pattern}|(Startup)?Allowed\w+|NUMA\w+")
# etcdpilot's unit has its own way to start, restart and confine etcd.
REPLACED = re.compile(
    r"Description|Documentation|Type|NotifyAccess|User|ExecStart|EnvironmentFile|UnsetEnvironment"
    r"|WorkingDirectory|PermissionsStartOnly|Restart(Sec)?|Timeout(Start)?Sec|StartLimit\w+"
    r"|(Protect|Restrict|SystemCall)\w+|Private(Tmp|Devices)|NoNewPrivileges|ReadWritePaths"
    r"|CapabilityBoundingSet|LockPersonality|MemoryDenyWriteExecute|RemoveIPC|KeyringMode|UMask"
)
USUAL_TARGET = re.compile(r"(network(-online)?|time-sync|local-fs|remote-fs|syslog)\.target")
OWN_GUARD = re.compile(r"/bin/sh \S+/guard\.sh .*")
AS_OURS = {("LimitNOFILE", "65536"), ("StandardOutput", "journal"), ("StandardError", "journal")}


class SortedSettings(Struct, frozen=True):
    kept: Mapping[str, str]
    dropped: tuple[str, ...]  # only names, because values may be secret


def sort_settings(texts: Iterable[str], variables: Mapping[str, str]) -> SortedSettings:
    """Sort the settings of a unit and its drop-ins, which give etcd these `variables`."""
    lines = lines_by_setting(texts)
    assignments = {name: f"{name}={value}" for name, value in variables.items()}
    runtime = [each for each in assignments.values() if RUNTIME_VARIABLE.fullmatch(each)]
    lines["Environment"] = [" ".join(runtime)] if runtime else []
    group = lines.pop("Group", [])[-1:]
    if group != lines.get("User", ["root"])[-1:]:  # it may be what lets etcd read its key
        lines.setdefault("SupplementaryGroups", []).extend(group)

    kept, dropped = {}, []
    for name, values in lines.items():
        if not values or is_replaced(name, values):
            continue
        value = " ".join(values) if LISTS.fullmatch(name) else values[-1]
        needs_more_lines = PER_DEVICE.fullmatch(name) and len(values) > 1
        if KEPT.fullmatch(name) and SETTING_VALUE.fullmatch(value) and not needs_more_lines:
            kept[name] = value
        else:
            dropped.append(name)
    for name, assignment in assignments.items():
        if assignment not in runtime and not name.startswith("ETCD"):
            dropped.append(f"the variable {name}")
    return SortedSettings(kept, tuple(dropped))


def lines_by_setting(texts: Iterable[str]) -> dict[str, list[str]]:
    """Return the values of each setting since its last empty one."""
    lines: dict[str, list[str]] = {}
    for text in texts:
        for section, line in unit_settings(text):
            if section in ("Unit", "Service"):
                value = " ".join(word.text for word in split_words(line["value"]))
                lines[line["name"]] = [*lines.get(line["name"], ()), value] if value else []
    return lines


def is_replaced(name: str, values: list[str]) -> bool:
    if name in ("After", "Wants", "Requires"):
        return all(map(USUAL_TARGET.fullmatch, " ".join(values).split()))
    if name == "ExecStartPre":
        return all(map(OWN_GUARD.fullmatch, values))
    return bool(REPLACED.fullmatch(name)) or (name, values[-1]) in AS_OURS
