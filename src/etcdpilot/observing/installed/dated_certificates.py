"""Reads the dates of certificates, so that those who decide need not parse them."""

__lazy_modules__ = ["etcdpilot.libs.certificate_dates"]

from etcdpilot.libs import pem
from etcdpilot.libs.certificate_dates import periods
from etcdpilot.libs.pem_text import PemError
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.state.used_certificates import DatedCertificates


def certificates_in(data: bytes) -> Known[DatedCertificates] | Unknown:
    try:
        content = pem.certificates(data)
        return Known(DatedCertificates(content, tuple(periods(content))))
    except PemError as error:
        return Unknown(str(error))
