"""The reader for files of certificates and keys."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs7, pkcs12

from etcdpilot.files.user_files import clean_pem
from etcdpilot.libs import pem
from etcdpilot.libs.pem_text import PemError, is_plain_key, plain_certificates
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.certificates import AuthoritySpec, KeyKind
from etcdpilot.pki.authority import make_authority
from etcdpilot.pki.private_keys import key_pem, load_key, make_key, traditional_key_pem
from lab.support.samples.saved_forms import BROKEN, WORKING, as_der

ONE, TWO = (make_authority(AuthoritySpec(name, name), datetime.now(UTC)) for name in "ab")
CHAIN, KEY = ONE.certificate_pem + TWO.certificate_pem, ONE.key_pem()
RSA = make_key(KeyKind("rsa-2048"))
FORMS = WORKING | BROKEN
DER = serialization.Encoding.DER


@pytest.mark.parametrize("form", FORMS)
def test_every_form_gives_the_clean_file(form):
    assert pem.certificates(FORMS[form](CHAIN)) == CHAIN
    for key in (KEY, traditional_key_pem(ONE.key), key_pem(RSA), traditional_key_pem(RSA)):
        assert pem.private_key(FORMS[form](key)) == key


@pytest.mark.parametrize("form", FORMS)
def test_a_combined_file_gives_its_certificates_and_its_key_apart(form):
    saved = FORMS[form](ONE.certificate_pem + KEY + TWO.certificate_pem)
    assert (pem.certificates(saved), pem.private_key(saved)) == (CHAIN, KEY)
    assert not plain_certificates(saved)


@pytest.mark.parametrize("form", FORMS)
def test_only_forms_that_etcd_reads_count_as_usable(form):
    assert plain_certificates(FORMS[form](CHAIN)) == (CHAIN if form in WORKING else b"")
    assert is_plain_key(FORMS[form](KEY)) is (form in WORKING)


@pytest.mark.parametrize("last", [b"x", b" ", b"\n"])
@pytest.mark.parametrize("line_end", [b"", b"\n", b"\r\n"])
def test_der_may_have_a_line_end_also_if_its_own_last_byte_is_one(last, line_end):
    der = as_der(ONE.certificate_pem)[:-1] + last
    assert [block.der for block in pem.read_blocks(der + line_end)] == [der]


def test_a_certificate_that_was_commented_out_is_not_trusted():
    commented = b"".join(b"# " + line for line in ONE.certificate_pem.splitlines(keepends=True))
    for first in (commented, b"#" + ONE.certificate_pem):
        assert pem.certificates(first + TWO.certificate_pem) == TWO.certificate_pem


def test_a_certificate_that_was_joined_to_a_comment_is_not_left_out_silently():
    with pytest.raises(PemError, match="begins in a comment"):
        pem.certificates(ONE.certificate_pem + b"# end of the old CA" + TWO.certificate_pem)


@pytest.mark.parametrize("form", ["PKCS8", "TraditionalOpenSSL"])
def test_an_encrypted_key_opens_with_its_passphrase_in_any_form(form):
    encrypted = RSA.private_bytes(
        serialization.Encoding.PEM,
        getattr(serialization.PrivateFormat, form),
        serialization.BestAvailableEncryption(b"secret"),
    )
    assert pem.private_key(BROKEN["indented"](encrypted)) == encrypted
    assert key_pem(load_key(BROKEN["utf-16"](encrypted), b"secret")) == key_pem(RSA)


UNUSABLE = {
    "no certificate in PEM or DER": b"",
    "only: PRIVATE KEY": KEY,
    "has no END line": CHAIN[:-30],
    "line 1 has no END line": ONE.certificate_pem[:200] + b"\n" + TWO.certificate_pem,
    "has no BEGIN line": CHAIN[40:],
    "line 1 is not valid base64": CHAIN[:50] + b"*" + CHAIN[51:],
    "five plain dashes": CHAIN + ONE.certificate_pem.replace(b"-----", "\u2014\u2013".encode()),
    "DER that is cut off": as_der(CHAIN)[:-9],
    "joined with other text": ONE.certificate_pem + as_der(TWO.certificate_pem),
    "openssl pkcs7": pkcs7.serialize_certificates([ONE.certificate], DER),
    "openssl pkcs12": pkcs12.serialize_key_and_certificates(
        b"a", ONE.key, ONE.certificate, None, serialization.NoEncryption()
    ),
    "openssl x509": CHAIN + ONE.certificate_pem.replace(b" CERT", b" TRUSTED CERT"),
}


@pytest.mark.parametrize("cause", UNUSABLE)
def test_a_file_that_cannot_be_read_whole_is_refused_with_its_name_and_the_cause(cause):
    with pytest.raises(SpecError) as refused:
        clean_pem(UNUSABLE[cause], "pki/ca.crt")
    assert "pki/ca.crt" in refused.value.what and cause in refused.value.why
