"""Rules about single options of etcd: do they exist, and should they be there?"""

import re
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator
from copy import replace

from etcdpilot.lint.checked_releases import Releases, named
from etcdpilot.lint.fragments import FragmentKind
from etcdpilot.lint.start_settings import EtcdStart, Setting, SettingSource
from etcdpilot.lint.texts import Correction, Edit, LintFinding, Place
from etcdpilot.lint.value_rules import GO_BOOLEANS
from etcdpilot.model.advice import Act, instruct
from etcdpilot.model.etcd.etcd_option_table import OptionKind
from etcdpilot.model.etcd.etcd_options import (
    BY_NAME,
    FORMER_NAMES,
    IGNORED_FLAGS,
    available,
    describe_absence,
    nearest,
    option,
    translated,
)
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Severity
from etcdpilot.rendering.options import variable

# A correction never turns these on.
DESTRUCTIVE = {
    "force-new-cluster": "drop all other members at every start",
    "unsafe-no-fsync": "lose acknowledged writes in a power cut",
}
# A flag and its value without "=": a path, a URL or a number, or anything after a colon.
WITHOUT_EQUALS = re.compile(r"([a-z0-9-]+?)(?::|(?=\.?/|https?://|unixs?://|\d+[a-z]?$))(.+)")


def unknown_options(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Options that no release has."""
    names = meant_names(start, releases[-1])
    for setting in start.settings:
        if option(setting.option) is not None or setting.written == "ETCD_VERSION":
            continue
        if "$" in setting.option:
            continue  # the name is filled in
        if setting.option in FORMER_NAMES:
            yield from former_name(setting, start, releases)
            continue
        if separated := with_equals(setting):
            yield missing_equals(setting, separated, is_alone=names[separated.option] == 1)
            continue
        close = nearest(setting.option, releases[-1])
        meant = close and spelled(setting, close)
        edits = (renamed(setting, close),) if close else ()
        remedy = f"Did you mean {meant}?" if meant else "Remove it."
        if close and names[close] > 1:
            edits, remedy = (), f"{meant} is set as well. Keep one value, under that name."
        elif close in DESTRUCTIVE:
            edits, remedy = (), f"Remove it. As {meant}, it would {DESTRUCTIVE[close]}."
        if setting.is_flag:
            is_certain = close and _letters(close) == _letters(setting.option)
            yield setting.finding(
                "LINT-001",
                "is not an option of etcd",
                "etcd does not start with an option that it does not have.",
                remedy,
                edits=edits if close else (setting.removal,),
                correction=Correction.FLAG_PUNCTUATION if is_certain else None,
            )
        elif close in ("data-dir", "wal-dir"):
            # etcd has used its default, so a correction alone would give it an empty directory.
            yield setting.finding(
                "LINT-001",
                "is not an option of etcd, which keeps its data somewhere else",
                "Without the option, it is in a directory below the one in which etcd was started.",
                instruct(
                    f"Stop the member, move its data to {setting.value}, and write {meant}.",
                    Act.RESTART,
                ),
            )
        elif meant or setting.source is SettingSource.CONFIG:
            yield setting.finding(
                "LINT-001",
                "is not an option of etcd, which ignores it without an error",
                remedy=remedy,
                edits=edits,
                severity=Severity.WARNING,
            )


def with_equals(setting: Setting) -> Setting | None:
    """Return the setting that is meant, if this flag lacks the "=" before its value."""
    parts = WITHOUT_EQUALS.fullmatch(setting.option)
    if not parts or not setting.is_flag or setting.value != "true":
        return None
    meant = option(parts[1])
    if meant is None or meant.kind is OptionKind.BOOL or option(setting.option):
        return None
    value = parts[2]
    return replace(setting, option=parts[1], value=value, value_place=setting.place.part(value))


def missing_equals(setting: Setting, meant: Setting, *, is_alone: bool) -> LintFinding:
    """Report such a flag. If the option is set elsewhere too, a person has to choose a value."""
    name = setting.option.removesuffix(meant.value or "")  # with its colon, if it has one
    place = setting.place.part(name)
    return setting.finding(
        "LINT-001",
        'lacks the "=" before its value',
        "etcd does not start with an option that it does not have.",
        f"Write --{meant.option}={meant.value}.",
        edits=(Edit(place, f"{meant.option}="),) if place.text == name else (),
        correction=Correction.MISSING_EQUALS if is_alone else None,
    )


def _letters(name: str) -> str:
    return name.lower().replace("-", "").replace("_", "")


def former_name(setting: Setting, start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Report a name from before 3.4. Under its new name, a line that etcd has ignored would take
    effect, so that is only suggested."""
    is_ca = setting.option.endswith("ca-file")
    if is_ca and releases[-1].line < (3, 4):
        return
    new_name = FORMER_NAMES[setting.option] or ""
    successor = start.find(new_name)
    stops = setting.is_flag and setting.option not in IGNORED_FLAGS
    edits: tuple[Edit, ...] = (setting.removal,)
    remedy = f"Remove it: {successor.written} is set." if successor else "Remove it."
    if new_name and not successor:
        edits = (renamed(setting, new_name),) if is_ca else ()  # other values have a new form
        effect = ", with which etcd demands certificates of this CA" if is_ca else ""
        remedy = f"Remove it, or use {spelled(setting, new_name)}{effect}."
    is_copy = successor and (successor.source, successor.value) == (setting.source, setting.value)
    yield setting.finding(
        "LINT-001",
        "was removed in etcd 3.4" if is_ca else "is an option from before etcd 3",
        "etcd does not start with it." if stops else "etcd ignores it.",
        remedy,
        edits=edits,
        correction=Correction.FORMER_NAME_BESIDE_NEW if is_copy and not stops else None,
        severity=Severity.ERROR if stops else Severity.WARNING,
    )


def meant_names(start: EtcdStart, release: Version) -> Counter[str | None]:
    """How many settings have each name, or would get it. With more than one, a new name would
    silently choose between two values."""
    options = ((with_equals(each) or each).option for each in start.settings)
    return Counter(name if option(name) else nearest(name, release) for name in options)


def as_meant(start: EtcdStart, releases: Releases) -> EtcdStart:
    """The same with misspelled options under their right names, so that they are not missed."""
    names = meant_names(start, releases[-1])

    def meant(setting: Setting) -> Setting:
        setting = with_equals(setting) or setting
        close = None if option(setting.option) else nearest(setting.option, releases[-1])
        if not close or names[close] > 1 or close in DESTRUCTIVE or setting.option in FORMER_NAMES:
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
        ignored = not setting.is_flag
        outcome = "ignores" if ignored else "does not start with"
        yield setting.finding(
            "LINT-001",
            describe_absence(setting.option, bad[-1]),
            f"etcd {named(bad, releases) or bad[-1]} {outcome} it.",
            _advice(setting, bad[-1]),
            named(bad, releases),
            *_replacement(setting, known, releases),
            severity=Severity.WARNING if ignored or suitable else Severity.ERROR,
        )


def _advice(setting: Setting, release: Version) -> str:
    new = translated({setting.option: setting.value or "true"}, release)
    name, value = next(iter(new.items()))
    if name == setting.option:
        return "Remove it before you change to such a release."
    shown = f"={value}" if setting.value or name == "feature-gates" else ""
    return f"For such a release, write {spelled(setting, name)}{shown}."


def _replacement(
    setting: Setting, known: list[Setting], releases: Releases
) -> tuple[tuple[Edit, ...], Correction | None]:
    """Find edits that hold for all releases that are asked about. Only flags are renamed for
    certain: elsewhere, etcd has ignored the old name."""
    values = {each.value for each in known if each.option == setting.option}
    if setting.value is not None and values == {BY_NAME[setting.option].default}:
        return (setting.removal,), Correction.REMOVED_DEFAULT
    ((name, value),) = translated({setting.option: setting.value or "true"}, releases[-1]).items()
    if name == setting.option or not all(available(name, each) for each in releases):
        return (), None
    changed = [setting]
    if name == "feature-gates":
        changed = _gates_among(known, releases[-1])
        edits = _as_gates(changed, releases[-1])
    elif any(each.option == name for each in known):
        return (), None
    elif setting.option == "debug":
        edits = (_rewritten(setting, name, value),)
    else:
        edits = (renamed(setting, name),)
    is_certain = all(each.is_flag and each.value for each in changed)
    return edits, Correction.RENAMED_FLAG if is_certain else None


def _gates_among(known: list[Setting], release: Version) -> list[Setting]:
    return [
        each
        for each in known
        if each.option == "feature-gates"
        or (BY_NAME[each.option].gate and not available(each.option, release))
    ]


def _as_gates(gates: list[Setting], release: Version) -> tuple[Edit, ...]:
    """All that have become feature gates, in one option: of two, only the last would count."""
    together = translated({each.option: each.value or "true" for each in gates}, release)
    first = _rewritten(gates[0], "feature-gates", together["feature-gates"])
    return (first, *(each.removal for each in gates[1:]))


def _rewritten(setting: Setting, name: str, value: str) -> Edit:
    if setting.source is SettingSource.CONFIG:
        return Edit(setting.place, f"{name}: {value}")
    return Edit(_without_quotes(setting.place), f"{spelled(setting, name)}={value}")


def _without_quotes(place: Place) -> Place:
    text = place.text
    return place.part(text[1:-1]) if text[0] == text[-1] and text[0] in "\"'" else place


def left_on(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Options for one start by hand, in a file that is used for every start."""
    if start.is_managed or start.fragment.kind is FragmentKind.SHELL:
        return
    for name, effect in DESTRUCTIVE.items():
        setting = start.find(name)
        if setting and setting.value in GO_BOOLEANS[:6]:
            yield setting.finding(
                "LINT-006",
                f"is on, so etcd will {effect}",
                remedy="Remove it as soon as the member has started with it once."
                if name == "force-new-cluster"
                else "Remove it, unless the data may be lost.",
                severity=Severity.WARNING,
            )


def stray_words(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Words that belong to no option, such as `true` in `--client-cert-auth true`."""
    flags = start.flags
    for place in start.strays:
        why = f"etcd stops with: '{place.text}' is not a valid flag."
        if place.text == "\\":
            why = "No shell reads it, so it continues no line, and etcd stops at a wrong argument."
        earlier = bisect_right(flags, place.start, key=lambda each: each.place.end)
        before = flags[earlier - 1] if earlier else None
        lacks_value = before and before.place.text == before.written
        if before and lacks_value and place.text in GO_BOOLEANS and _is_next(before.place, place):
            what = f"has its value {place.text} as a separate word"
            remedy = f"Write {before.written}={place.text}."
            edits = (Edit(before.place.until(place), f"{before.written}={place.text}"),)
            yield LintFinding(
                "LINT-002",
                place,
                before.written,
                what,
                why,
                remedy,
                edits=edits,
                correction=Correction.SEPARATE_BOOLEAN,
            )
        else:
            what = "is not an option and not the value of one"
            remedy = "Remove the comment." if place.text == "#" else "Remove it."
            yield LintFinding("LINT-002", place, place.text, what, why, remedy)


def _is_next(one: Place, other: Place) -> bool:
    return not one.document.text[one.end : other.start].strip(" \\\n\t")


def spelled(setting: Setting, name: str) -> str:
    """The name of an option, written as this setting is."""
    match setting.source:
        case SettingSource.FLAG:
            return f"--{name}"
        case SettingSource.VARIABLE:
            return variable(name)
        case SettingSource.CONFIG:
            return name.removeprefix("peer-") if setting.section.startswith("peer-") else name


def renamed(setting: Setting, name: str) -> Edit:
    return Edit(setting.place.part(setting.name), spelled(setting, name))
