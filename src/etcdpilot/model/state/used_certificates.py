"""Files of certificates that etcdpilot has not written, and that a member or a client reads."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.model.spec.consumers"]

import posixpath
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from copy import replace
from datetime import datetime

from msgspec import Struct

from etcdpilot.model.knowledge import Known, Unknown, known_values
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.consumers import SYSTEM_BUNDLES

# The URLs whose scheme decides whether etcd uses the file, its option, and its purpose.
OPTIONS = (
    ("listen-client-urls", "cert-file", Purpose.SERVER),
    ("listen-peer-urls", "peer-cert-file", Purpose.PEER),
    ("listen-peer-urls", "peer-client-cert-file", Purpose.PEER),
    ("listen-client-urls", "trusted-ca-file", None),
    ("listen-peer-urls", "peer-trusted-ca-file", None),
)


class DatedCertificates(Struct, frozen=True):
    """The certificates of a file as clean PEM, with the leaf first, and when each is valid."""

    pem: bytes
    periods: tuple[tuple[datetime, datetime], ...]

    @staticmethod
    def joined(files: Collection[DatedCertificates]) -> DatedCertificates:
        periods = tuple(period for each in files for period in each.periods)
        return DatedCertificates(b"".join(each.pem for each in files), periods)

    @property
    def end(self) -> datetime:
        """When the first one expires."""
        return self.periods[0][1]


Content = Known[DatedCertificates] | Unknown
MISSING = Unknown("It is missing.")


class UsedCertificate(Struct, frozen=True):
    """One file. `content`: its certificates, never a key."""

    path: str
    purpose: Purpose | None  # None: the CAs that are trusted
    used_by: str
    content: Content
    is_vital: bool = True  # members or etcdpilot cannot connect without it
    key_mode: int | None = None  # of the file with its key, if that was read
    # Each of these files of CAs must accept it. Empty: none checks it, or that is not known.
    authorities: tuple[bytes, ...] = ()
    is_of_consumer: bool = False
    endpoints: tuple[str, ...] = ()  # of that consumer, if its settings name them
    trusts: UsedCertificate | None = None  # the file of CAs with which that one checks the members

    @staticmethod
    def of_consumer(
        path: str,
        program: str,
        read: Callable[[str], Content],
        endpoints: tuple[str, ...] = (),
        trusted: Sequence[str] = (),
    ) -> UsedCertificate:
        """Describe the client certificate of a program, and the `trusted` files of its CAs."""
        file = UsedCertificate(path, Purpose.CLIENT, program, read(path), is_vital=False)
        file = replace(file, is_of_consumer=True, endpoints=endpoints)
        return file.trusting({each: read(each) for each in trusted})

    def trusting(self, files: Mapping[str, Content]) -> UsedCertificate:
        """Add the files of CAs that the settings of this consumer name, by path. They count as one.

        A system has only some of the usual bundles, so one of these is enough.
        """
        if not files:
            return self
        read = known_values(files.items())
        spare = () if read.keys().isdisjoint(SYSTEM_BUNDLES) else SYSTEM_BUNDLES
        unread = [path for path in files if path not in read and path not in spare]
        path = unread[0] if unread else ", ".join(read)
        content = files[path] if unread else Known(DatedCertificates.joined(read.values()))
        return replace(self, trusts=UsedCertificate(path, None, self.used_by, content, False))

    @property
    def pem(self) -> bytes:
        """Return its certificates, or nothing if the file could not be read."""
        return self.content.value.pem if isinstance(self.content, Known) else b""

    def has_expired(self, now: datetime) -> bool:
        """Whether the first certificate has."""
        return isinstance(self.content, Known) and self.content.value.end <= now


def named_files(
    options: Mapping[str, str], directory: str = "/"
) -> Iterator[tuple[str, Purpose | None]]:
    """The files that an etcd with these options uses, if it runs in this directory."""
    named = (
        (posixpath.normpath(posixpath.join(directory, options[option])), purpose)
        for urls, option, purpose in OPTIONS
        if options.get(option) and "https:" in options.get(urls, "")
    )
    yield from dict.fromkeys(named)
