"""Rules about the values of options. Tests compare them with what real releases of etcd do."""

import re
from collections.abc import Iterator
from contextlib import suppress
from copy import replace

from etcdpilot.lint.checked_releases import EVERY_LINE, Releases, failing, named
from etcdpilot.lint.fragments import FragmentKind
from etcdpilot.lint.start_settings import EtcdStart, Setting, SettingSource
from etcdpilot.lint.texts import Correction, LintFinding
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.etcd.etcd_option_table import Option, OptionKind
from etcdpilot.model.etcd.etcd_options import BY_NAME, available, option
from etcdpilot.model.etcd.etcd_values import (
    NameInListenUrl,
    check_together,
    check_value,
    nanoseconds,
    why_not_meant,
)
from etcdpilot.model.etcd.gateway import ENABLE_GATEWAY
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Severity

GO_BOOLEANS = ("1", "t", "T", "TRUE", "true", "True", "0", "f", "F", "FALSE", "false", "False")
YAML_BOOLEANS = re.compile("(?i:y|n|yes|no|on|off|true|false)")
# As Go writes whole numbers. YAML also has 1e4.
WHOLE = re.compile(r"[-+]?(?:0[xX][0-9a-fA-F_]{1,30}|0[0-7_]{0,30}|[1-9](?:_?[0-9]){0,30})")
SCIENTIFIC = re.compile(r"[0-9]{1,18}(?:\.[0-9]{0,18})?(?:[eE]\+?[0-9]{1,2})?")
CIPHER_SUITE = re.compile(
    r"TLS_(?:(?:RSA|ECDHE_RSA|ECDHE_ECDSA)_WITH_)?(?:RC4_128_SHA|3DES_EDE_CBC_SHA|AES_(?:128|256)_CBC_SHA"
    r"|AES_128_(?:CBC|GCM)_SHA256|AES_256_GCM_SHA384|CHACHA20_POLY1305(?:_SHA256)?)"
)
HTTP2_SUITES = ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")
NUMBERS = (
    OptionKind.INT,
    OptionKind.UINT,
    OptionKind.BYTES,
    OptionKind.MEGABYTES,
    OptionKind.MILLISECONDS,
    OptionKind.SECONDS,
)


def values(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Values that etcd does not read as they are meant."""
    for setting in start.settings:
        found = option(setting.option)
        if found is None or setting.value is None or (setting.value == "" and found.default == ""):
            continue
        if setting.value == "" and setting.source is SettingSource.VARIABLE:
            continue  # as if it were not set
        having = [one for one in releases if available(setting.option, one)]
        bad = tuple(one for one in having if native_problem(setting, one)[0])
        if bad:
            wrong, right = native_problem(setting, bad[-1])
            starts = all(is_tolerated(setting, one) for one in bad)
            is_certain = found.kind is not OptionKind.URLS and _can_be_replaced(setting, start)
            yield setting.finding(
                "LINT-002",
                wrong,
                "etcd starts, but has no documented meaning for this value." if starts else "",
                remedy=f"Write {right}." if right else "",
                releases=named(bad, releases)
                if len(bad) < len(having) or len(releases) == 1
                else "",
                edits=(setting.with_value(right),) if right else (),
                correction=Correction.VALUE_NOTATION if is_certain else None,
                severity=Severity.WARNING if starts else Severity.ERROR,
                at_value=True,
            )
        elif why := why_not_meant(setting.option, setting.value):
            yield setting.finding("LINT-002", why, severity=Severity.WARNING, at_value=True)


def _can_be_replaced(setting: Setting, start: EtcdStart) -> bool:
    """Tell whether the value itself is written there. In the YAML of a container, it must also stay
    a text when it becomes a number."""
    place = setting.value_place
    is_container = start.fragment.kind in (FragmentKind.POD, FragmentKind.COMPOSE)
    is_in_text = place.document.text[place.start - 1] in "=\"'"
    return str(setting.value) in place.text and (is_in_text or not is_container)


def is_tolerated(setting: Setting, release: Version) -> bool:
    """Whether etcd starts although the value is not among those that it documents."""
    value = as_etcd_reads(setting, release)
    if setting.option in ("max-request-bytes", "max-concurrent-streams"):
        return value == "0" and (release.line < (3, 6) or "streams" in setting.option)
    if setting.option in ("quota-backend-bytes", "backend-batch-limit"):
        return re.fullmatch("-[0-9]{1,18}", value) is not None
    if setting.option == "bcrypt-cost":
        return re.fullmatch("[0-9]{1,9}", value) is not None and not is_quoted(setting)
    return setting.option == "metrics"


def is_quoted(setting: Setting) -> bool:
    return setting.source is SettingSource.CONFIG and setting.value_place.text[:1] in ("'", '"')


def is_plain_yaml(setting: Setting) -> bool:
    return setting.source is SettingSource.CONFIG and not is_quoted(setting)


def _unknown_suite(value: str) -> str:
    return next((x for x in value.split(",") if not CIPHER_SUITE.fullmatch(x.strip())), "")


def as_etcd_reads(setting: Setting, release: Version) -> str:
    """The usual spelling of a value that Go or YAML read in another one too."""
    value, kind = setting.value or "", BY_NAME[setting.option].kind
    in_yaml = is_plain_yaml(setting)
    if kind in NUMBERS and WHOLE.fullmatch(value):
        if in_yaml or kind is OptionKind.INT or not value.startswith("+"):
            digits = value.replace("_", "")
            is_octal = digits.lstrip("+-").isdigit() and digits.lstrip("+-").startswith("0")
            with suppress(ValueError):
                return str(int(digits, 8 if is_octal else 0))
    elif kind in NUMBERS and in_yaml and SCIENTIFIC.fullmatch(value) and not float(value) % 1:
        return str(int(float(value)))
    elif setting.option == "log-level" and release.line > (3, 4):
        return "warn" if value.lower() == "warning" and release.line > (3, 6) else value.lower()
    return value


def native_problem(setting: Setting, release: Version) -> tuple[str, str]:
    """What is wrong with the value, and what etcd would accept. Both are empty for a good one."""
    found = BY_NAME[setting.option]
    value = as_etcd_reads(setting, release)
    if found.name == "cipher-suites" and (unknown := _unknown_suite(value)):
        return f"has {unknown!r}, which is not Go's name of a cipher suite", ""
    if found.kind is OptionKind.BOOL and YAML_BOOLEANS.fullmatch(value) and is_plain_yaml(setting):
        return "", ""
    if found.kind is OptionKind.PATH or found.name == "log-rotation-config-json":
        return "", ""
    if (
        setting.source is SettingSource.CONFIG
        and found.kind is OptionKind.DURATION
        and value.isdigit()
    ):
        return "", ""  # nanoseconds
    if setting.source is SettingSource.CONFIG and found.name == "discovery-fallback":
        release = EVERY_LINE[0]  # later releases do not read this key
    try:
        wanted = check_value(found, value, release)
    except NameInListenUrl:
        return f"is {value!r}, but etcd listens on IP addresses only", _on_all_addresses(value)
    except ValueError as error:
        return str(error), ""
    is_padded = found.kind in (OptionKind.RETENTION, OptionKind.DURATION) and value != value.strip(
        " "
    )
    if is_padded or (found.kind is OptionKind.BOOL and value not in GO_BOOLEANS):
        return f"is {value!r}, which etcd does not accept", wanted
    if found.kind in NUMBERS and value != wanted:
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
    if found.kind is OptionKind.BOOL and not is_quoted(setting):
        return f"is {value}, which is not true or false in YAML", wanted
    if found.kind in (OptionKind.BOOL, *NUMBERS) and is_quoted(setting):
        return f"is {written}, which is a text", wanted
    if found.kind is OptionKind.RETENTION and not setting.is_text:
        return f"is {value}, but must be a text in a configuration file", f'"{value}"'
    if found.kind is OptionKind.URLS and written.startswith(("[", "-")):
        return "is a list, but must be one text with commas", value
    if found.name in ("log-outputs", "cipher-suites") and not written.startswith(("[", "-")):
        return f"is {value!r}, but must be a list in a configuration file", f"[{value}]"
    return "", ""


def _on_all_addresses(value: str) -> str:
    """The same URLs with 0.0.0.0 where a name was; nothing if another one is wrong as well."""
    try:
        urls = [MemberUrl.parse(url.strip()) for url in value.split(",")]
    except ValueError:
        return ""
    # etcd cannot listen on one address of a port, and on all of them as well.
    ports = {url.port for url in urls if not is_address(url.host) and url.host != "localhost"}
    widened = [replace(url, host="0.0.0.0") if url.port in ports else url for url in urls]
    right = map(str, widened)
    return ",".join(dict.fromkeys(right))


def compaction_mode(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """The flag has the default `periodic`. Before 3.6, the configuration file has none."""
    retention = start.find("auto-compaction-retention")
    bad = failing(releases, lambda release: release.line >= (3, 6))
    if not start.is_configuration_file or start.find("auto-compaction-mode") or not bad:
        return
    if retention and retention.value and retention.value != "0" and start.is_complete:
        is_number = retention.value.isdigit()
        yield retention.finding(
            "LINT-004",
            "is set, but auto-compaction-mode is not",
            "etcd then never compacts."
            if is_number
            else "etcd stops with: unsupported compaction mode.",
            "Add auto-compaction-mode: periodic.",
            named(bad, releases),
            start.adding("auto-compaction-mode", "periodic"),
            None if is_number else Correction.COMPACTION_MODE,
            severity=Severity.WARNING if is_number else Severity.ERROR,
        )


def http2_suites(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Report cipher suites with which Go serves no HTTP/2. Older releases do not log the reason."""
    suites = start.find("cipher-suites")
    urls = start.value("listen-client-http-urls") or start.value("listen-client-urls") or ""
    if suites is None or not suites.value or "https:" not in urls:
        return
    if _unknown_suite(suites.value) or any(each in suites.value for each in HTTP2_SUITES):
        return
    is_editable = (
        suites.source is not SettingSource.CONFIG and suites.value in suites.value_place.text
    )
    yield suites.finding(
        "LINT-004",
        "lacks a cipher suite that HTTP/2 requires",
        "etcd exits as soon as it serves clients with TLS.",
        remedy=f"Add {' or '.join(HTTP2_SUITES)}.",
        edits=(suites.with_value(",".join((suites.value, *HTTP2_SUITES))),) if is_editable else (),
    )


def gateway_off(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    is_default = start.is_configuration_file and not start.find(ENABLE_GATEWAY)
    if is_default and start.is_complete and releases[-1].line == (3, 4):
        what = "is not set, so etcd 3.4 turns its HTTP gateway off"
        why = "/v3/ answers 404, and clients such as Patroni and APISIX fail."
        edits = start.adding(ENABLE_GATEWAY, "true")
        yield LintFinding(
            "LINT-004",
            start.place,
            ENABLE_GATEWAY,
            what,
            why,
            edits=edits,
            severity=Severity.WARNING,
        )


def values_together(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    given = {each.option: each.value for each in start.settings if each.value is not None}
    for name, what in check_together(given).items():
        if setting := start.find(name):
            yield setting.finding("LINT-002", what, at_value=True)


def default_values(start: EtcdStart, releases: Releases) -> Iterator[LintFinding]:
    """Check the 8GB in `${QUOTA:-8GB}`, which etcd gets unless the variable is set."""
    for setting in start.settings:
        if default := re.fullmatch(r"\$\{\w+:?-([^$`<{}]+)\}", setting.value_place.text):
            alone = replace(start, settings=(replace(setting, value=default[1].strip("\"'")),))
            yield from (replace(x, edits=(), correction=None) for x in values(alone, releases))
