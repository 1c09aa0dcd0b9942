"""Rules about single options of etcd: do they exist, and does etcd accept their values?"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from etcdpilot.features.lint.releases import Releases, named
from etcdpilot.features.lint.settings import EtcdStart, Setting, SettingSource
from etcdpilot.features.lint.texts import Edit, LintFinding, Place
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.etcd.etcd_option_table import Option, OptionKind
from etcdpilot.model.etcd.etcd_options import (
    BY_NAME,
    available,
    check_together,
    check_value,
    nearest,
    option,
    translated,
    why_unavailable,
)
from etcdpilot.model.etcd.etcd_values import nanoseconds
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Severity

GO_BOOLEANS = ("1", "t", "T", "TRUE", "true", "True", "0", "f", "F", "FALSE", "false", "False")
NUMBERS = (
    OptionKind.INT,
    OptionKind.UINT,
    OptionKind.BYTES,
    OptionKind.MEGABYTES,
    OptionKind.MILLISECONDS,
    OptionKind.SECONDS,
)
# A correction never turns these on.
DESTRUCTIVE = {
    "force-new-cluster": "drop all other members at every start",
    "unsafe-no-fsync": "lose acknowledged writes in a power cut",
}


def unknown_options(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Options that no release has."""
    for setting in start.settings:
        if option(setting.option) is not None or setting.written == "ETCD_VERSION":
            continue
        close = nearest(setting.option, releases[-1])
        meant = close and spelled(setting, close)
        edits = (renamed(setting, close),) if close else ()
        remedy = f"Write {meant}." if meant else "Remove it."
        if close and is_set_elsewhere(start, setting, close, releases[-1]):
            edits, remedy = (), f"{meant} is set as well. Keep one value, under that name."
        elif close in DESTRUCTIVE:
            edits, remedy = (), f"Remove it. As {meant}, it would {DESTRUCTIVE[close]}."
        if setting.source is SettingSource.FLAG:
            yield LintFinding(
                "LINT-001",
                Severity.ERROR,
                setting.place,
                setting.written,
                "is not an option of etcd",
                "etcd does not start with an option that it does not have.",
                remedy,
                edits=edits if close else (setting.removal,),
            )
        elif close in ("data-dir", "wal-dir"):
            # etcd has used its default, so a correction alone would give it an empty directory.
            yield LintFinding(
                "LINT-001",
                Severity.ERROR,
                setting.place,
                setting.written,
                "is not an option of etcd, which keeps its data somewhere else",
                "Without the option, it is in a directory below the one in which etcd was started.",
                f"Stop the member, move its data to {setting.value}, and write {meant}.",
            )
        elif meant or setting.source is SettingSource.CONFIG:
            yield LintFinding(
                "LINT-001",
                Severity.WARNING,
                setting.place,
                setting.written,
                "is not an option of etcd, which ignores it without an error",
                remedy=remedy,
                edits=edits,
            )


def is_set_elsewhere(start: EtcdStart, setting: Setting, name: str, release: Version) -> bool:
    """Whether another setting has this name, or would get it. Then a new name for `setting` would
    silently choose between two values."""
    others = (each for each in start.settings if each is not setting)
    return any(
        name == (each.option if option(each.option) else nearest(each.option, release))
        for each in others
    )


def as_meant(start: EtcdStart, releases: Releases) -> EtcdStart:
    """The same with misspelled options under their right names, so that they are not missed."""

    def meant(setting: Setting) -> Setting:
        close = None if option(setting.option) else nearest(setting.option, releases[-1])
        if not close or is_set_elsewhere(start, setting, close, releases[-1]):
            return setting
        return replace(setting, option=close)

    return replace(start, settings=tuple(map(meant, start.settings)))


def missing_in_some_releases(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Options that were removed, or that came later. What is only too new for old releases is no
    problem as long as one release has everything."""
    known = [each for each in start.settings if option(each.option) and each.value != ""]
    suitable = [one for one in releases if all(available(each.option, one) for each in known)]
    if len(releases) > 1 and suitable and start.is_managed:
        return  # etcdpilot writes the file again when it changes the release
    for setting in known:
        bad = tuple(one for one in releases if not available(setting.option, one))
        if not bad or (suitable and bad[-1] < suitable[-1]):
            continue
        ignored = setting.source is not SettingSource.FLAG
        outcome = "ignores" if ignored else "does not start with"
        yield LintFinding(
            "LINT-001",
            Severity.WARNING if ignored or suitable else Severity.ERROR,
            setting.place,
            setting.written,
            why_unavailable(setting.option, bad[-1]).partition(", and the cluster file names")[0],
            f"etcd {named(bad, releases) or bad[-1]} {outcome} it.",
            _advice(setting, bad[-1]),
            named(bad, releases),
            _replacement(setting, known, releases),
        )


def _advice(setting: Setting, release: Version) -> str:
    new = translated({setting.option: setting.value or "true"}, release)
    name, value = next(iter(new.items()))
    if name == setting.option:
        return "Remove it before you change to such a release."
    shown = f"={value}" if setting.value or name == "feature-gates" else ""
    return f"For such a release, write {spelled(setting, name)}{shown}."


def _replacement(setting: Setting, known: list[Setting], releases: Releases) -> tuple[Edit, ...]:
    """A correction that holds for all releases that are asked about."""
    if setting.value is not None and setting.value == BY_NAME[setting.option].default:
        return (setting.removal,)
    new = translated({setting.option: setting.value or "true"}, releases[-1])
    (name,) = new
    if name == setting.option or not all(available(name, each) for each in releases):
        return ()
    if name != "feature-gates":
        return () if any(each.option == name for each in known) else (renamed(setting, name),)
    return _as_gates(known, releases[-1])


def _as_gates(known: list[Setting], release: Version) -> tuple[Edit, ...]:
    """All that have become feature gates, in one option: of two, only the last would count."""
    gates = [
        each
        for each in known
        if each.option == "feature-gates"
        or (BY_NAME[each.option].gate and not available(each.option, release))
    ]
    together = translated({each.option: each.value or "true" for each in gates}, release)
    separator = ": " if gates[0].source is SettingSource.CONFIG else "="
    text = f"{spelled(gates[0], 'feature-gates')}{separator}{together['feature-gates']}"
    first = gates[0]
    place = first.place if first.source is SettingSource.CONFIG else _without_quotes(first.place)
    return (Edit(place, text), *(each.removal for each in gates[1:]))


def _without_quotes(place: Place) -> Place:
    text = place.text
    return place.part(text[1:-1]) if text[0] == text[-1] and text[0] in "\"'" else place


def values(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Values that etcd does not read as they are meant."""
    for setting in start.settings:
        found = option(setting.option)
        if found is None or setting.value is None or (setting.value == "" and found.default == ""):
            continue
        if setting.value == "" and setting.source is SettingSource.VARIABLE:
            continue  # as if it were not set
        bad = tuple(one for one in releases if native_problem(setting, one)[0])
        if bad:
            wrong, right = native_problem(setting, bad[-1])
            yield LintFinding(
                "LINT-002",
                Severity.ERROR,
                setting.value_place,
                setting.written,
                wrong,
                remedy=f"Write {right}." if right else "",
                releases=named(bad, releases),
                edits=(setting.with_value(right),) if right else (),
            )


def native_problem(setting: Setting, release: Version) -> tuple[str, str]:
    """What is wrong with the value, and what etcd would accept. Both are empty for a good one."""
    found = BY_NAME[setting.option]
    value = setting.value or ""
    if found.kind is OptionKind.PATH or found.name == "log-rotation-config-json":
        return "", ""
    if (
        setting.source is SettingSource.CONFIG
        and found.kind is OptionKind.DURATION
        and value.isdigit()
    ):
        return "", ""  # nanoseconds
    try:
        wanted = check_value(found, value, release)
    except ValueError as error:
        if "IP addresses only" not in str(error):
            return str(error), ""
        return f"is {value!r}, but etcd listens on IP addresses only", _on_all_addresses(value)
    if found.kind is OptionKind.BOOL and value not in GO_BOOLEANS:
        return f"is {value!r}, which etcd does not accept", wanted
    if found.kind in NUMBERS and value != wanted and value.lstrip("0") != wanted:
        return f"is {value!r}, but etcd accepts a plain number only", wanted
    if found.kind is OptionKind.GATES and "=" not in value:
        return f"is {value!r}; a feature gate needs a value", wanted
    if setting.source is SettingSource.CONFIG:
        return _type_problem(found, setting, wanted)
    return "", ""


def _type_problem(found: Option, setting: Setting, wanted: str) -> tuple[str, str]:
    """In a configuration file, JSON's types count."""
    value = setting.value or ""
    written = setting.value_place.text.lstrip()
    if found.kind is OptionKind.DURATION and setting.is_text:
        right = str(int(nanoseconds(wanted)))
        return f"is {value!r}, but must be nanoseconds in a configuration file", right
    if found.kind in (OptionKind.BOOL, *NUMBERS) and setting.is_text:
        return f"is {written}, which is a text", wanted
    if found.kind is OptionKind.RETENTION and not setting.is_text:
        return f"is {value}, but must be a text in a configuration file", f'"{value}"'
    if found.name in ("log-outputs", "cipher-suites") and not written.startswith(("[", "-")):
        return f"is {value!r}, but must be a list in a configuration file", f"[{value}]"
    return "", ""


def _on_all_addresses(value: str) -> str:
    """The same URLs with 0.0.0.0 where a name was; nothing if another one is wrong as well."""
    try:
        urls = [MemberUrl.parse(url.strip()) for url in value.split(",")]
    except ValueError:
        return ""
    hosts = [
        url.host if is_address(url.host) or url.host == "localhost" else "0.0.0.0" for url in urls
    ]
    right = [str(replace(url, host=host)) for url, host in zip(urls, hosts, strict=True)]
    return ",".join(dict.fromkeys(right))


def values_together(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    given = {each.option: each.value for each in start.settings if each.value is not None}
    for name, what in check_together(given).items():
        if setting := start.find(name):
            yield LintFinding(
                "LINT-002", Severity.ERROR, setting.value_place, setting.written, what
            )


def stray_words(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Words that belong to no option, such as `true` in `--client-cert-auth true`."""
    for place in start.strays:
        why = f"etcd stops with: '{place.text}' is not a valid flag."
        flags = [each for each in start.settings if each.source is SettingSource.FLAG]
        earlier = [each for each in flags if each.place.end <= place.start]
        before = earlier[-1] if earlier else None
        if before and place.text in GO_BOOLEANS and _is_next(before.place, place):
            what = f"has its value {place.text} as a separate word"
            remedy = f"Write {before.written}={place.text}."
            edits = (Edit(before.place.until(place), f"{before.written}={place.text}"),)
            yield LintFinding(
                "LINT-002", Severity.ERROR, place, before.written, what, why, remedy, edits=edits
            )
        else:
            what = "is not an option and not the value of one"
            yield LintFinding(
                "LINT-002", Severity.ERROR, place, place.text, what, why, "Remove it."
            )


def _is_next(one: Place, other: Place) -> bool:
    return not one.document.text[one.end : other.start].strip(" \\\n\t")


def spelled(setting: Setting, name: str) -> str:
    """The name of an option, written as this setting is."""
    match setting.source:
        case SettingSource.FLAG:
            return f"--{name}"
        case SettingSource.VARIABLE:
            return "ETCD_" + name.upper().replace("-", "_")
        case SettingSource.CONFIG:
            return name.removeprefix("peer-") if setting.section.startswith("peer-") else name


def renamed(setting: Setting, name: str) -> Edit:
    return Edit(setting.place.part(setting.name), spelled(setting, name))
