"""Reads and changes how a program connects to etcd, in the text of its settings file.

Only endpoints and paths of certificates change. Everything else, and comments, stay as they are.
"""

import re
from collections.abc import Iterable
from copy import replace
from typing import Any
from urllib.parse import urlsplit

from etcdpilot.model.spec.consumers import Program
from etcdpilot.rendering.consumer_connections import FLAGS, ConsumerAccess
from etcdpilot.rendering.consumer_flags import flag_value, with_flags

BOM = "\ufeff"


def read_settings(program: Program, text: str) -> ConsumerAccess | None:
    """None if the text does not say how to reach etcd."""
    found: ConsumerAccess | None = None
    match program:
        case Program.KUBE_APISERVER | Program.FLANNEL:
            urls, *paths = (flag_value(name, text) for name in FLAGS[program])
            found = ConsumerAccess(plain_urls(urls.split(",")), *paths)
        case Program.PATRONI:
            found = read_patroni(text)
        case Program.COREDNS:
            found = read_coredns(text)
        case Program.APISIX:
            found = read_apisix(text)
        case Program.MILVUS | Program.OTHER:
            pass
    return found if found and found.urls else None


def with_settings(program: Program, text: str, wanted: ConsumerAccess) -> str:
    """The text with these endpoints and paths. ValueError if there is no place for them.

    The order of endpoints does not matter: a file that has them all stays the same.
    """
    if text.startswith(BOM):  # the parser of YAML does not count it in its positions
        return BOM + with_settings(program, text.lstrip(BOM), wanted)
    there = read_settings(program, text) or ConsumerAccess(())
    if means_the_same(there, wanted):
        return text
    match program:
        case Program.KUBE_APISERVER | Program.FLANNEL:
            values = (",".join(wanted.urls), *wanted.paths)
            return with_flags(text, dict(zip(FLAGS[program], values, strict=True)))
        case Program.PATRONI:
            return with_patroni(text, wanted)
        case Program.COREDNS:
            return with_coredns(text, wanted)
        case Program.APISIX:
            return with_apisix(text, wanted)
        case Program.MILVUS | Program.OTHER:
            return text


def means_the_same(there: ConsumerAccess, wanted: ConsumerAccess) -> bool:
    before = (*texts_of(there), there.server_name)
    after = (*texts_of(wanted), wanted.server_name)
    return set(there.urls) == set(wanted.urls) and all(
        not new or old == new for old, new in zip(before, after, strict=True)
    )


def plain_urls(urls: Iterable[Any]) -> tuple[str, ...]:
    return tuple(url.strip().rstrip("/") for url in urls if isinstance(url, str) and url.strip())


def prefix_in(program: Program, text: str) -> str:
    """The prefix of its keys, with a slash at the end. Empty unless the text names a plain one."""
    match program:
        case Program.FLANNEL:
            found = flag_value("etcd-prefix", text)
        case Program.PATRONI:
            found = text_at(document_or_empty(text), "namespace")
            found = found and f"/{found.lstrip('/')}"
        case Program.APISIX:
            found = text_at(document_or_empty(text), "deployment", "etcd", "prefix")
        case Program.COREDNS:
            paths = (line[1] for line in coredns_options(text) if line[0] == "path" and line[1:])
            found = next((f"/{path.lstrip('/')}" for path in paths), "")
        case Program.KUBE_APISERVER | Program.MILVUS | Program.OTHER:
            found = ""
    return f"{found.rstrip('/')}/" if re.fullmatch(r"[\w./-]+", found) else ""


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


def document_or_empty(text: str) -> dict[str, Any]:
    """For settings that have defaults. A plan warns if the text cannot be read."""
    try:
        return document_of(text)
    except ValueError:
        return {}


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


PATRONI_KEYS = ("cacert", "cert", "key", "username", "password")
PATRONI_SRV = ("srv", "discovery_srv", "srv_domain")
# Other ways to name etcd. Most of them win over `hosts` (patroni/dcs/etcd.py).
PATRONI_RIVALS = ("proxy", "url", *PATRONI_SRV, "srv_suffix", "host", "port")


def read_patroni(text: str) -> ConsumerAccess:
    """What Patroni uses if there are several ways. DNS records appear as `srv:DOMAIN`."""
    document = document_of(text)
    section = at(document, patroni_section(document))
    found = ConsumerAccess((), *(text_at(section, name) for name in PATRONI_KEYS))
    domain = next(filter(None, (text_at(section, name) for name in PATRONI_SRV)), "")
    if given := text_at(section, "proxy") or text_at(section, "url"):
        url = urlsplit(given)  # its login counts, even if it has none
        urls = (f"{url.scheme}://{with_port(url.netloc.rpartition('@')[2], 2379)}",)
        found = replace(found, urls=urls, user=url.username or "", password=url.password or "")
    else:
        hosts = at(section, "hosts") or at(section, "host")
        each = hosts.split(",") if isinstance(hosts, str) else hosts
        scheme, port = text_at(section, "protocol") or "http", at(section, "port") or 2379
        places = plain_urls(each if isinstance(each, list) else ())
        found = replace(found, urls=tuple(f"{scheme}://{with_port(one, port)}" for one in places))
    if domain and not text_at(section, "proxy"):
        return replace(found, urls=(f"srv:{domain}",))
    return found


def patroni_identity(text: str) -> tuple[str, str]:
    """The name of this Patroni, and the prefix of its cluster's keys. Empty if not given."""
    document = document_or_empty(text)
    name, scope, group = at(document, "name"), at(document, "scope"), at(document, "citus", "group")
    parts = (text_at(document, "namespace") or "service", scope, group)
    path = "/".join(str(part) for part in parts if part is not None)
    prefix = re.sub("/+", "/", f"/{path}").rstrip("/")
    return ("" if name is None else str(name)), ("" if scope is None else prefix)


def with_port(host: str, port: object) -> str:
    return host if re.search(r":\d+$", host) else f"{host}:{port}"


def with_patroni(text: str, wanted: ConsumerAccess) -> str:
    from etcdpilot.libs.yaml_text import without_value

    document, there = document_of(text), read_patroni(text)
    section = patroni_section(document)
    hosts = tuple(url.partition("://")[2] for url in wanted.urls)
    values: dict[str, str | tuple[str, ...]] = {"hosts": hosts}
    if isinstance(at(document, section, "hosts"), str):
        values["hosts"] = ",".join(hosts)
    values["protocol"] = wanted.urls[0].partition("://")[0]
    if not wanted.user:  # the login may be part of a URL that is removed
        wanted = replace(wanted, user=there.user, password=there.password)
    values |= dict(zip(PATRONI_KEYS, texts_of(wanted), strict=True))
    text = with_values(text, {(section, name): value for name, value in values.items()})
    for name in [each for each in at(document_of(text), section) if each in PATRONI_RIVALS]:
        text = without_value(text, (section, name))
        if name in at(document_of(text), section):
            raise ValueError(f"{section}.{name} cannot be removed")
    return text


def texts_of(access: ConsumerAccess) -> tuple[str, ...]:
    return (*access.paths, access.user, access.password)


APISIX_KEYS = (
    ("apisix", "ssl", "ssl_trusted_certificate"),
    ("deployment", "etcd", "tls", "cert"),
    ("deployment", "etcd", "tls", "key"),
    ("deployment", "etcd", "user"),
    ("deployment", "etcd", "password"),
    ("deployment", "etcd", "tls", "sni"),
)


def verifies_etcd(text: str) -> bool:
    """Whether APISIX checks the certificates of the members."""
    return at(document_or_empty(text), "deployment", "etcd", "tls", "verify") is not False


def worker_user(text: str) -> str:
    """The user of the workers of APISIX, if it is started by root. A group may follow the name."""
    found = re.match(r"[A-Za-z_][\w.-]*", text_at(document_or_empty(text), "nginx_config", "user"))
    return found[0] if found else "nobody"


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
    texts = (*texts_of(wanted), wanted.server_name)
    return with_values(text, values | dict(zip(APISIX_KEYS, texts, strict=True)))


def with_values(text: str, values: dict[tuple[str, ...], str | tuple[str, ...]]) -> str:
    """Changes only values that differ. ValueError if the result would not contain them."""
    from etcdpilot.libs.yaml_text import with_value

    for path, value in values.items():
        there = at(document_of(text), *path)
        wanted = list(value) if isinstance(value, tuple) else value
        if wanted and there != wanted:
            text = with_value(text, path, value) if text.strip() else f"{path[0]}:\n{text}"
            if at(document_or_empty(text), *path) != wanted:
                raise ValueError(f"{'.'.join(path)} cannot be changed")
    return text


# CoreDNS


PLUGIN = re.compile(r"^(\s*)etcd(?![^\s{])[^{#]*(\{)?\s*(#.*)?$")


def coredns_blocks(lines: list[str]) -> list[tuple[int, int]]:
    """The first and last line of each block of the plugin etcd."""
    blocks = []
    for number, line in enumerate(lines):
        found = PLUGIN.match(line)
        if found and found[2]:
            ends = (at for at in range(number, len(lines)) if lines[at].strip() == "}")
            blocks.append((number, next(ends, number)))
    return blocks


def coredns_options(text: str) -> list[list[str]]:
    """The words of each line in the blocks of the plugin."""
    lines = text.splitlines()
    inner = (line for start, end in coredns_blocks(lines) for line in lines[start + 1 : end])
    return [words for line in inner if (words := line.partition("#")[0].split())]


def coredns_zone(text: str) -> tuple[str, bool]:
    """A zone that the first block serves, and whether other plugins get the names it lacks."""
    lines = [line.partition("#")[0] for line in text.splitlines()]
    falls_through = any(line[0] == "fallthrough" for line in coredns_options(text))
    server, depth = ".", 0
    for line in lines:
        names = line.lstrip("\ufeff").replace(",", " ").partition("{")[0].split()
        if PLUGIN.match(line):
            zone = names[1] if names[1:] else server
            return zone.rpartition("://")[2].partition(":")[0], falls_through
        if names and not depth:
            server = names[0]
        depth += line.count("{") - line.count("}")
    return ".", True


def read_coredns(text: str) -> ConsumerAccess:
    urls: tuple[str, ...] = ()
    paths = ["", "", ""]
    for line in coredns_options(text):
        match line:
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
    replaced = [line.split()[:1] for line in new]
    for start, end in reversed(blocks):
        kept = [line for line in lines[start + 1 : end] if line.split()[:1] not in replaced]
        indent = lines[start][: len(lines[start]) - len(lines[start].lstrip())] + "    "
        lines[start + 1 : end] = [*kept, *(indent + each for each in new)]
    newline = "\r\n" if "\r\n" in text else "\n"
    return newline.join(lines) + newline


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
