"""Reads and changes how a program connects to etcd, in the text of its settings file.

Only endpoints and paths of certificates change. Everything else, and comments, stay as they are.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from etcdpilot.libs.values import dataclass
from etcdpilot.model.spec.consumers import Program
from etcdpilot.rendering.consumers import FLAGS, ConsumerAccess


def read_settings(program: Program, text: str) -> ConsumerAccess | None:
    """None if the text does not say how to reach etcd."""
    found: ConsumerAccess | None = None
    match program:
        case Program.KUBE_APISERVER | Program.FLANNEL:
            found = read_flags(FLAGS[program], text)
        case Program.PATRONI:
            found = read_patroni(text)
        case Program.COREDNS:
            found = read_coredns(text)
        case Program.APISIX:
            found = read_apisix(text)
        case Program.OTHER:
            pass
    return found if found and found.urls else None


def with_settings(program: Program, text: str, wanted: ConsumerAccess) -> str:
    """The text with these endpoints and paths. ValueError if there is no place for them.

    The order of endpoints does not matter: a file that has them all stays the same.
    """
    there = read_settings(program, text) or ConsumerAccess(())
    if means_the_same(there, wanted):
        return text
    match program:
        case Program.KUBE_APISERVER | Program.FLANNEL:
            return with_flags(FLAGS[program], text, wanted)
        case Program.PATRONI:
            return with_patroni(text, wanted)
        case Program.COREDNS:
            return with_coredns(text, wanted)
        case Program.APISIX:
            return with_apisix(text, wanted)
        case Program.OTHER:
            return text


def means_the_same(there: ConsumerAccess, wanted: ConsumerAccess) -> bool:
    before = (*there.paths, there.user, there.password)
    after = (*wanted.paths, wanted.user, wanted.password)
    return set(there.urls) == set(wanted.urls) and all(
        not new or old == new for old, new in zip(before, after, strict=True)
    )


def plain_urls(urls: Iterable[Any]) -> tuple[str, ...]:
    return tuple(url.strip().rstrip("/") for url in urls if isinstance(url, str) and url.strip())


# Options on a command line, in a unit, a manifest or an environment file


@dataclass(frozen=True, slots=True)
class Flag:
    """An option in a text. `line`: its number."""

    line: int
    start: int  # of the option, in the line
    value_at: tuple[int, int]
    value: str


def find_flag(name: str, lines: list[str]) -> Flag | None:
    """The last one counts. In environment files, the name is written in capitals."""
    variable = upper(name)
    pattern = re.compile(
        rf"(?:(?<![\w-])--?{name}(?:=|[ \t]+)|\bFLANNELD?_{variable}=)[\"']?([^\s\"'\\]+)"
    )
    for number in range(len(lines) - 1, -1, -1):
        found = None if lines[number].lstrip().startswith("#") else pattern.search(lines[number])
        if found:
            return Flag(number, found.start(), found.span(1), found[1])
    return None


def read_flags(names: tuple[str, str, str, str], text: str) -> ConsumerAccess:
    lines = text.splitlines(keepends=True)
    urls, *paths = (flag.value if (flag := find_flag(name, lines)) else "" for name in names)
    return ConsumerAccess(plain_urls(urls.split(",")), *paths)


def with_flags(names: tuple[str, str, str, str], text: str, wanted: ConsumerAccess) -> str:
    lines = text.splitlines(keepends=True)
    servers = find_flag(names[0], lines)
    if servers is None:
        raise ValueError(f"it does not contain --{names[0]}")
    values = (",".join(wanted.urls), *wanted.paths)
    for name, value in zip(names, values, strict=True):
        if not value:
            continue
        there = find_flag(name, lines)
        if there is None:
            add_flag(names[0], name, value, lines)
        elif set(there.value.split(",")) != set(value.split(",")):
            start, end = there.value_at
            lines[there.line] = lines[there.line][:start] + value + lines[there.line][end:]
    return "".join(lines)


def add_flag(beside: str, name: str, value: str, lines: list[str]) -> None:
    """In a line of its own if `beside` has one, otherwise in the same line."""
    there = find_flag(beside, lines)
    assert there is not None
    line = lines[there.line]
    start, end = there.value_at
    written = line[there.start : start]
    same = written.replace(beside, name).replace(upper(beside), upper(name))
    rest = line[end:].strip()
    if not re.fullmatch(r"\s*(- )?[\"']?", line[: there.start]) or rest not in ("", "\\", '"', "'"):
        quote = line[end : end + 1] if line[end : end + 1] in ('"', "'") else ""
        at = end + len(quote)
        lines[there.line] = f"{line[:at]} {same.strip(quote or ' ')}{value}{line[at:]}"
        return
    new = line[: there.start] + same + value + line[end:]
    continued = there.line and lines[there.line - 1].rstrip().endswith("\\")
    if continued and not line.rstrip().endswith("\\"):
        new = f"{new.rstrip()} \\\n"
    lines.insert(there.line, new if new.endswith("\n") else f"{new}\n")


def upper(name: str) -> str:
    return name.upper().replace("-", "_")


# Patroni and APISIX


def document_of(text: str) -> dict[str, Any]:
    """ValueError if it is not a mapping in YAML."""
    import yaml

    from etcdpilot.libs.yaml_text import read_document

    try:
        found = read_document(text) or {}
    except yaml.YAMLError as error:
        raise ValueError("it is not valid YAML") from error
    if not isinstance(found, dict):
        raise ValueError("it is not a mapping in YAML")
    return found


def at(document: object, *path: str) -> Any:
    """The value there; None if there is none."""
    for key in path:
        document = document.get(key) if isinstance(document, dict) else None
    return document


def text_at(document: object, *path: str) -> str:
    found = at(document, *path)
    return found if isinstance(found, str) else ""


def patroni_section(document: dict[str, Any]) -> str:
    """`etcd` is for etcd's v2 API. It is used only if it is already there."""
    return "etcd" if "etcd" in document and "etcd3" not in document else "etcd3"


def read_patroni(text: str) -> ConsumerAccess:
    document = document_of(text)
    section = patroni_section(document)
    hosts = at(document, section, "hosts") or at(document, section, "host")
    each = hosts.split(",") if isinstance(hosts, str) else hosts or ()
    scheme = text_at(document, section, "protocol") or "http"
    urls = plain_urls(f"{scheme}://{host.strip()}" for host in each if isinstance(host, str))
    return ConsumerAccess(urls, *(text_at(document, section, name) for name in PATRONI_KEYS))


PATRONI_KEYS = ("cacert", "cert", "key", "username", "password")


def with_patroni(text: str, wanted: ConsumerAccess) -> str:
    section = patroni_section(document_of(text))
    hosts = tuple(url.partition("://")[2] for url in wanted.urls)
    values: dict[str, str | tuple[str, ...]] = {"hosts": hosts}
    if read_patroni(text).urls and isinstance(at(document_of(text), section, "hosts"), str):
        values["hosts"] = ",".join(hosts)
    values["protocol"] = wanted.urls[0].partition("://")[0]
    values |= dict(zip(PATRONI_KEYS, texts_of(wanted), strict=True))
    return with_values(text, {(section, name): value for name, value in values.items()})


def texts_of(access: ConsumerAccess) -> tuple[str, ...]:
    return (*access.paths, access.user, access.password)


APISIX_KEYS = (
    ("apisix", "ssl", "ssl_trusted_certificate"),
    ("deployment", "etcd", "tls", "cert"),
    ("deployment", "etcd", "tls", "key"),
    ("deployment", "etcd", "user"),
    ("deployment", "etcd", "password"),
)


def read_apisix(text: str) -> ConsumerAccess:
    document = document_of(text)
    hosts = at(document, "deployment", "etcd", "host")
    urls = plain_urls(hosts if isinstance(hosts, list) else (hosts,))
    return ConsumerAccess(urls, *(text_at(document, *path) for path in APISIX_KEYS))


def with_apisix(text: str, wanted: ConsumerAccess) -> str:
    if wanted.ca and "${{" in read_apisix(text).ca:
        raise ValueError(
            "ssl_trusted_certificate comes from a variable, so the CAs that APISIX trusts are unknown; write the path there"
        )
    values: dict[tuple[str, ...], str | tuple[str, ...]] = {
        ("deployment", "etcd", "host"): wanted.urls
    }
    return with_values(text, values | dict(zip(APISIX_KEYS, texts_of(wanted), strict=True)))


def with_values(text: str, values: dict[tuple[str, ...], str | tuple[str, ...]]) -> str:
    """Changes only values that differ. ValueError if the result would not contain them."""
    from etcdpilot.libs.yaml_text import with_value

    for path, value in values.items():
        there = at(document_of(text), *path)
        wanted = list(value) if isinstance(value, tuple) else value
        if wanted and there != wanted:
            text = with_value(text, path, value) if text.strip() else f"{path[0]}:\n{text}"
            if at(document_of(text), *path) != wanted:
                raise ValueError(f"{'.'.join(path)} cannot be changed")
    return text


# CoreDNS


PLUGIN = re.compile(r"^(\s*)etcd\b[^{#]*(\{)?\s*$")


def coredns_blocks(lines: list[str]) -> list[tuple[int, int]]:
    """The first and last line of each block of the plugin etcd."""
    blocks = []
    for number, line in enumerate(lines):
        found = PLUGIN.match(line)
        if found and found[2]:
            ends = (at for at in range(number, len(lines)) if lines[at].strip() == "}")
            blocks.append((number, next(ends, number)))
    return blocks


def read_coredns(text: str) -> ConsumerAccess:
    lines = text.splitlines()
    urls: tuple[str, ...] = ()
    paths = ["", "", ""]
    for start, end in coredns_blocks(lines):
        for line in lines[start + 1 : end]:
            match line.split():
                case ["endpoint", *found]:
                    urls = (*urls, *found)
                case ["tls", cert, key, ca]:
                    paths = [ca, cert, key]
                case ["tls", ca]:
                    paths = [ca, "", ""]
    return ConsumerAccess(plain_urls(urls), *paths)


def with_coredns(text: str, wanted: ConsumerAccess) -> str:
    lines = text.splitlines()
    blocks = coredns_blocks(lines)
    if not blocks:
        raise ValueError("it has no block `etcd … { }`")
    new = [f"endpoint {' '.join(wanted.urls)}"]
    if wanted.ca:
        new.append(f"tls {wanted.certificate} {wanted.key} {wanted.ca}")
    replaced = ("endpoint", "tls") if wanted.ca else ("endpoint",)
    for start, end in reversed(blocks):
        kept = [line for line in lines[start + 1 : end] if line.split()[:1] not in words(replaced)]
        indent = lines[start][: len(lines[start]) - len(lines[start].lstrip())] + "    "
        lines[start + 1 : end] = [*kept, *(indent + each for each in new)]
    return "\n".join(lines) + "\n"


def words(names: Iterable[str]) -> list[list[str]]:
    return [[name] for name in names]


# Templates


def from_template(name: str, text: str, access: ConsumerAccess) -> str:
    """The text of a Go template. ValueError if it has a mistake."""
    from etcdpilot.libs.gotemplate import Template, TemplateError, string_map, strings

    values = {
        "Endpoints": strings(access.urls),
        "Servers": ",".join(access.urls),
        "CA": access.ca,
        "Certificate": access.certificate,
        "Key": access.key,
        "User": access.user,
        "Password": access.password,
    }
    try:
        return Template.parse(name, text).render(string_map(values))
    except TemplateError as error:
        raise ValueError(str(error)) from error
