"""Reads the options of a running etcd, and compares them with those in its files."""

import posixpath
import re
from collections.abc import Mapping

from etcdpilot.model.etcd.etcd_option_table import OptionKind
from etcdpilot.model.etcd.etcd_options import available, option, translated
from etcdpilot.model.etcd.etcd_values import check_value
from etcdpilot.model.etcd.v2_api import ENABLE_V2, serves_v2
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.state.observation import HostObservation, Process
from etcdpilot.rendering.options import is_bootstrap_only

PREFIX = "ETCD_"
NOT_OPTIONS = frozenset({"ETCD_UNSUPPORTED_ARCH", "ETCD_VERIFY"})
LISTS = (OptionKind.URLS, OptionKind.ORIGINS, OptionKind.LIST)
FLAG = re.compile(r"--?([^-=][^=]*)(?:=(.*))?", re.DOTALL)


def running_options(process: Process) -> dict[str, str]:
    """Its flags and its ETCD_* variables, or those of its configuration file, with which etcd
    ignores all others. The data directory is absolute."""
    if process.config:
        options = configured_options(process.config)
    else:
        options = environment_options(dict(process.environment)) | flag_options(process.arguments)
    if process.directory and "data-dir" in options:
        options["data-dir"] = posixpath.join(process.directory, options["data-dir"])
    return with_present_names(options)


def with_present_names(options: dict[str, str]) -> dict[str, str]:
    """Before 3.4, `ca-file` named the trusted CA, and also demanded certificates."""
    for side in ("", "peer-"):
        if path := options.pop(f"{side}ca-file", ""):
            options.setdefault(f"{side}trusted-ca-file", path)
            options[f"{side}client-cert-auth"] = "true"
    return options


def options_in_force(host: HostObservation) -> dict[str, str]:
    """Empty if the member does not run."""
    return running_options(host.process) if host.process else {}


# Sections of a configuration file, and how their keys begin as options.
SECTIONS = {"client-transport-security": "", "peer-transport-security": "peer-"}


def configured_options(text: str) -> dict[str, str]:
    """The options in a configuration file of etcd; none if it cannot be read."""
    import yaml  # few members have such a file

    from etcdpilot.libs.yaml_text import read_document

    try:
        found = read_document(text)
    except yaml.YAMLError:
        return {}
    options: dict[str, str] = {}
    for key, value in found.items() if isinstance(found, dict) else ():
        if key in SECTIONS and isinstance(value, dict):
            given = (name for name in value if value[name] is not None)
            options |= {f"{SECTIONS[key]}{name}": written(value[name]) for name in given}
        elif value is not None:
            options[str(key)] = written(value)
    return options


def written(value: object) -> str:
    """A value of YAML as a flag has it."""
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, list):
        return ",".join(map(str, value))
    return str(value)


def flag_options(arguments: tuple[str, ...]) -> dict[str, str]:
    """Parsed like Go's flag package: with one or two dashes, and `=` or the next word; the last one
    counts."""
    found: dict[str, str] = {}
    waiting = list(arguments)
    while waiting:
        match = FLAG.fullmatch(waiting.pop(0))
        if match is None:  # not possible: etcd would not have started
            continue
        name, value = match[1], match[2]
        if value is None:
            value = waiting.pop(0) if waiting and not FLAG.fullmatch(waiting[0]) else "true"
        found[name] = value
    return found


def command_line_options(arguments: tuple[str, ...]) -> dict[str, str]:
    """The flags that are in force. With a configuration file, etcd ignores all others."""
    flags = flag_options(arguments)
    return {"config-file": flags["config-file"]} if flags.get("config-file") else flags


def environment_options(environment: Mapping[str, str]) -> dict[str, str]:
    return {
        name.removeprefix(PREFIX).lower().replace("_", "-"): value
        for name, value in environment.items()
        if name.startswith(PREFIX) and name not in NOT_OPTIONS
    }


def options_that_differ(
    wanted: Mapping[str, str], running: Mapping[str, str], version: Version | None = None
) -> tuple[str, ...]:
    """Names of the options that a restart would change, sorted, except those for a first start.

    Old names count as the new ones, and missing options as their defaults.
    """
    wanted_values, running_values = (comparable(options, version) for options in (wanted, running))
    names = {name for name in (*wanted_values, *running_values) if not is_bootstrap_only(name)}
    return tuple(
        sorted(
            name
            for name in names
            if value_of(name, wanted_values, version) != value_of(name, running_values, version)
        )
    )


def comparable(options: Mapping[str, str], version: Version | None) -> dict[str, str]:
    options = translated(options, version) if version else options
    return {
        newest_name(name, version): canonical(name, value, version)
        for name, value in options.items()
    }


def newest_name(name: str, version: Version | None) -> str:
    """Releases accept old names for some time."""
    known = option(name)
    if (
        known is None
        or known.gate
        or not known.renamed
        or version is None
        or not available(known.renamed, version)
    ):
        return name
    return known.renamed


def canonical(name: str, value: str, version: Version | None) -> str:
    """A value in its normal form, with lists sorted. Unknown values stay unchanged."""
    known = option(name)
    if known is None:
        return value
    try:
        value = check_value(known, value, version)
    except ValueError:
        pass
    return ",".join(sorted(value.split(","))) if known.kind in LISTS else value


def value_of(name: str, options: Mapping[str, str], version: Version | None) -> str | None:
    if name == ENABLE_V2:
        return str(serves_v2(options, version)).lower()
    known = option(name)
    return options.get(name, known.default if known else None)
