"""Rules about where options are set: twice, or where etcd does not look."""

import re
from collections.abc import Iterator

from etcdpilot.lint.releases import Releases, failing, named
from etcdpilot.lint.settings import EtcdStart, Setting, SettingSource
from etcdpilot.lint.texts import Correction, Edit, LintFinding, Place
from etcdpilot.model.findings import Severity

SECURITY = ("cert-file", "key-file", "client-cert-auth", "trusted-ca-file", "auto-tls")
DROPS_VARIABLES = re.compile(r"(?<![\w.-])(?:sudo|env|unset|exec -c)(?![\w:.-])")


def set_twice(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Since 3.4, etcd does not start if a flag and a variable set the same option."""
    flags = {each.option: each for each in start.settings if each.source is SettingSource.FLAG}
    for setting in start.settings:
        other = flags.get(setting.option)
        if setting.source is SettingSource.VARIABLE and other:
            is_passed_on = re.search(rf"\$[{{(]?{re.escape(setting.name)}\b", other.place.text)
            keep, going = ("variable", other) if is_passed_on else ("flag", setting)
            is_certain = setting.value is not None and setting.value == other.value
            remedy = f"Keep the {keep}, and remove {going.written}."
            edits: tuple[Edit, ...] = (going.removal,)
            if is_passed_on:  # without the flag, etcd needs the variable itself
                before = start.fragment.text[start.fragment.start : start.place.start]
                gets_variable = start.is_service and not DROPS_VARIABLES.search(before)
                is_whole_value = other.value_place.text.strip("\\\"'${}()") == setting.name
                is_certain = gets_variable and (is_certain or is_whole_value)
                if not is_whole_value:  # the flag adds to the variable
                    remedy = (
                        f"Give the variable the flag's whole value, and remove {other.written}."
                    )
                    edits = (setting.with_value(other.value), *edits) if other.value else ()
            elif not is_certain:
                remedy += " If their values differ, first give the flag the right one."
            yield setting.finding(
                "LINT-003",
                f"is also set by the flag {other.written}{_where(setting, other)}",
                "etcd does not start if an option is set in both places, even with the same value.",
                remedy,
                edits=edits,
                correction=Correction.FLAG_AND_VARIABLE if is_certain else None,
            )
        elif setting.source is SettingSource.FLAG and other is not setting and other:
            is_certain = setting.value is not None and setting.value == other.value
            yield setting.finding(
                "LINT-003",
                "is set twice; only the last one counts",
                edits=(setting.removal,),
                correction=Correction.REPEATED_FLAG if is_certain else None,
                severity=Severity.WARNING,
            )


def _where(setting: Setting, other: Setting) -> str:
    place = other.place
    if place.document == setting.place.document:
        return f" in line {other.value_place.line}"
    return f" in {place.document.name}:{other.value_place.line}"


def beside_a_configuration_file(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """With `--config-file`, etcd reads neither flags nor variables."""
    config = start.find("config-file")
    if config is None or not config.value:
        return
    for setting in start.settings:
        if setting.option != "config-file" and setting.source is not SettingSource.CONFIG:
            yield setting.finding(
                "LINT-003",
                f"has no effect beside {config.written}",
                "With a configuration file, etcd reads all options from there.",
                f"Set {setting.option} in {config.value}, and remove it here.",
                edits=(setting.removal,),
            )


def outside_their_section(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """A configuration file has the options for TLS in two sections."""
    for setting in start.settings:
        name = setting.option.removeprefix("peer-")
        if setting.source is SettingSource.CONFIG and not setting.section and name in SECURITY:
            part = "peer" if setting.option.startswith("peer-") else "client"
            yield setting.finding(
                "LINT-003",
                "has no effect at the top level of a configuration file",
                "etcd ignores it without an error, and may serve without TLS.",
                f"Write it as {name} below {part}-transport-security.",
                edits=_moved(start, setting, f"{part}-transport-security", name),
            )


def _moved(start: EtcdStart, setting: Setting, section: str, name: str) -> tuple[Edit, ...]:
    """Into a section, which is created in its place if there is none yet."""
    value = setting.value_place.text
    if any(each.section == section and each.option == setting.option for each in start.settings):
        return ()  # the section has a value, which is the one that works
    if inside := [each for each in start.settings if each.section == section]:
        last = inside[-1].whole
        text = last.text
        indent = text[: len(text) - len(text.lstrip())]
        if not indent:
            return ()  # the section is written in one line, in braces
        return (setting.removal, Edit(last.behind, f"{indent}{name}: {value}\n"))
    first = next(each for each in start.settings if _is_misplaced(each, section))
    if first is not setting:
        return ()  # moved as soon as the section exists
    return (Edit(setting.whole, f"{section}:\n  {name}: {value}\n", setting.place),)


def _is_misplaced(setting: Setting, section: str) -> bool:
    is_peer = setting.option.startswith("peer-")
    name = setting.option.removeprefix("peer-")
    return not setting.section and name in SECURITY and section.startswith("peer-") == is_peer


def version_variable(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """etcd 3.4 reads ETCD_VERSION as the option `--version`."""
    bad = failing(releases, lambda release: release.line > (3, 4))
    if not start.is_service and start.last_word is None:
        return  # most often a variable of a script
    for setting in start.settings:
        if setting.name == "ETCD_VERSION" and bad:
            yield setting.finding(
                "LINT-003",
                "is read by etcd as its option --version, which is true or false",
                "etcd stops with: invalid value for ETCD_VERSION.",
                "Give the variable another name, such as RELEASE.",
                named(bad, releases),
            )


def exported_lines(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """systemd does not understand `export` in an environment file."""
    for setting in start.settings:
        if start.is_service and setting.written.split()[0] == "export":
            name = setting.name
            at = setting.place.start
            word = Place(setting.place.document, at, at + len(setting.written))
            yield LintFinding(
                "LINT-003",
                setting.place,
                name,
                "has `export` before it",
                "systemd ignores such a line in an environment file.",
                f"Write {name}=… without export.",
                edits=(Edit(word, name),),
            )
