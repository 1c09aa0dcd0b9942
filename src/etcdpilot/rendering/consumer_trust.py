"""The file of CAs that a program trusts. It may contain CAs of others, which are never lost.

A file is replaced only if it has nothing but CAs of this cluster. Otherwise the program gets a
combined file of its own. APISIX has one trust file for all its TLS connections, so its combined
file also has a copy of each file that it trusted before. The copies follow their originals.
"""

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from etcdpilot.libs.pem_text import CERTIFICATE, Block, PemError, has_der, text_blocks
from etcdpilot.model.spec.consumers import (
    SYSTEM_BUNDLES,
    ConsumerObservation,
    ConsumerSpec,
    Program,
)
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.rendering.consumer_settings import APISIX_KEYS, document_of, text_at

SYSTEM = "system"  # in the settings of APISIX: the bundle of the operating system
OURS, COPY = "the CAs of the etcd cluster", "a copy of "
SECTION = re.compile(
    r"^# BEGIN etcdpilot: (?P<title>[^\r\n]*)\r?\n(?P<body>.*?)^# END etcdpilot\r?$\n?",
    re.MULTILINE | re.DOTALL,
)
ONE_BLOCK = re.compile(
    r"[^\r\n-]*-----BEGIN [A-Z0-9 ]+-----(?:(?!-----).)*-----END [A-Z0-9 ]+-----", re.DOTALL
)

KnownCas = Collection[bytes]  # DER of all CAs that the cluster has or had


def known_of(certificates: Iterable[str]) -> frozenset[bytes]:
    return frozenset(block.der for text in certificates for block in blocks_in(text))


def blocks_in(text: str) -> list[Block]:
    """All that can be read: a damaged block does not hide the others."""
    data = text.encode(errors="surrogateescape")
    with suppress(PemError):
        return text_blocks(data)
    found = []
    for one in ONE_BLOCK.findall(text.replace("\0", "")):
        with suppress(PemError):
            found += text_blocks(one.encode(errors="surrogateescape"))
    return found


def others_in(text: str, known: KnownCas) -> list[Block]:
    """Certificates, keys and revocation lists that are not CAs of this cluster."""
    return [block for block in blocks_in(text) if block.der not in known]


def certificates_of_others(text: str, known: KnownCas) -> str:
    """As clean PEM, each once. Keys are left out, because all users can read a trust file."""
    found = (each.pem for each in others_in(text, known) if each.label.endswith(CERTIFICATE))
    return b"".join(dict.fromkeys(found)).decode()


def may_replace(path: str, observed: ConsumerObservation, known: KnownCas) -> bool:
    """Whether nothing is lost if the file has only the present CAs of this cluster."""
    if path in SYSTEM_BUNDLES or path in observed.shared:
        return False
    there = observed.file(path)
    if there is None:
        return True
    return not (
        others_in(there.text, known) or has_der(there.text.encode(errors="surrogateescape"))
    )


def trusted_before(consumer: ConsumerSpec, files: Collection[FileObservation]) -> tuple[str, ...]:
    """The paths, or `system`, of what APISIX trusts in other connections. Empty for other programs,
    whose setting is only for etcd."""
    texts = {file.path: file.text for file in files}
    if consumer.program is not Program.APISIX or consumer.file not in texts:
        return ()
    try:
        setting = text_at(document_of(texts[consumer.file]), *APISIX_KEYS[0]) or SYSTEM
    except ValueError:
        return ()
    found: list[str] = []
    for path in apisix_sources(consumer.file, setting):
        if path != consumer.combined:
            found.append(path)
        else:  # if it was deleted, the default of APISIX applies
            found += copies_in(texts[path]) if path in texts else [SYSTEM]
    return tuple(
        path for path in dict.fromkeys(found) if path.isprintable() and path != consumer.combined
    )


def apisix_sources(file: str, setting: str) -> Iterator[str]:
    """Yield the absolute paths, or `system`, that `ssl_trusted_certificate` lists in this file."""
    home = posixpath.dirname(posixpath.dirname(file))  # of relative paths
    for name in filter(None, (each.strip() for each in setting.split(","))):
        yield name if name == SYSTEM else posixpath.normpath(posixpath.join(home, name))


def copies_in(text: str) -> dict[str, str]:
    """The copies in a combined file, by the path of their original."""
    return {
        section["title"].removeprefix(COPY): section["body"]
        for section in SECTION.finditer(text)
        if section["title"].startswith(COPY)
    }


def original_of(source: str, observed: ConsumerObservation) -> FileObservation | None:
    paths = SYSTEM_BUNDLES if source == SYSTEM else (source,)
    return next((file for path in paths if (file := observed.file(path))), None)


def combined_text(
    consumer: ConsumerSpec, observed: ConsumerObservation, ours: str, known: KnownCas
) -> str:
    """The combined file with `ours`, the present CAs of this cluster. Its former CAs are left out.

    Certificates that a user has added outside the sections stay. A copy whose original is gone
    stays, too.
    """
    before = observed.text(consumer.combined)
    copies = copies_in(before)
    sections = [section(OURS, ours)]
    for source in trusted_before(consumer, observed.files):
        original = original_of(source, observed)
        text = original.text if original else copies.get(source, "")
        sections.append(section(COPY + source, certificates_of_others(text, known)))
    return "".join(sections) + certificates_of_others(SECTION.sub("", before), known)


def section(title: str, certificates: str) -> str:
    return f"# BEGIN etcdpilot: {title}\n{certificates}# END etcdpilot\n"
