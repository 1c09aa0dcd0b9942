"""Reads the dates of certificates, so that those who decide need not parse them."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.libs.certificate_dates"]

from collections.abc import Iterable
from typing import TYPE_CHECKING

from etcdpilot.libs import pem
from etcdpilot.libs.certificate_dates import periods
from etcdpilot.libs.pem_text import PemError
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.state.used_certificates import MISSING, Content, DatedCertificates

if TYPE_CHECKING:
    from etcdpilot.model.spec.host_files import FileObservation


def certificates_in(data: bytes) -> Content:
    try:
        content = pem.certificates(data)
        return Known(DatedCertificates(content, tuple(periods(content))))
    except PemError as error:
        return Unknown(str(error))


def content_of(files: Iterable[FileObservation], path: str) -> Content:
    """Find the certificates at this path, among the files that were read from a host."""
    text = next((file.text for file in files if file.path == path), None)
    return MISSING if text is None else certificates_in(text.encode(errors="surrogateescape"))
