"""`--cacert`, `--cert` and `--key` are read and checked before the first connection."""

from __future__ import annotations

from itertools import permutations

import pytest
import trustme
from click.testing import CliRunner
from cryptography.hazmat.primitives import serialization

from etcdpilot import Tls
from etcdpilot.cli.main import main
from etcdpilot.etcd.transport.tls_files import read_client_files
from etcdpilot.libs import pem
from etcdpilot.libs.pem_text import plain_certificates
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.certificates import KeyKind
from etcdpilot.pki.private_keys import key_pem, load_key, make_key
from lab.support.samples.saved_forms import BROKEN, WORKING

ROOT = trustme.CA()
BETWEEN = ROOT.create_child_ca()
LEAF = BETWEEN.issue_cert("localhost")
CA, KEY = ROOT.cert_pem.bytes(), LEAF.private_key_pem.bytes()
CHAIN = (LEAF.cert_chain_pems[0].bytes(), BETWEEN.cert_pem.bytes(), CA)
FORMS = WORKING | BROKEN


def saved(folder, **contents):
    for name, content in ({"ca": CA, "cert": b"".join(CHAIN), "key": KEY} | contents).items():
        (folder / name).write_bytes(content)
    return [str(folder / name) for name in ("ca", "cert", "key")]


def encrypted(passphrase):
    how = serialization.BestAvailableEncryption(passphrase)
    form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    return load_key(KEY).private_bytes(*form, how)


@pytest.mark.parametrize("form", FORMS)
def test_the_client_gets_clean_files_from_every_saved_form(form, tmp_path):
    save = FORMS[form]
    tls = Tls.from_files(*saved(tmp_path, ca=save(CA), cert=save(b"".join(CHAIN)), key=save(KEY)))
    assert (tls.ca, tls.cert, tls.key) == (CA, b"".join(CHAIN), KEY)


@pytest.mark.parametrize("order", list(permutations(range(3))))
def test_the_leaf_may_be_anywhere_in_its_chain(order, tmp_path):
    cert = b"".join(CHAIN[place] for place in order)
    chain = read_client_files(*saved(tmp_path, cert=cert))[1]
    assert chain == CHAIN[0] + cert.replace(CHAIN[0], b"")
    assert pem.certificates(cert) == (cert if order[0] == 0 else b"".join(CHAIN))
    assert plain_certificates(cert) == cert


def test_a_bundle_of_authorities_keeps_its_order():
    assert pem.certificates(CA + CHAIN[1]) == CA + CHAIN[1]


@pytest.mark.parametrize(
    ("contents", "said"),
    [
        ({"key": encrypted(b"secret")}, "key is encrypted"),
        ({"key": key_pem(make_key(KeyKind("ecdsa-p256")))}, "key does not belong to"),
        ({"key": key_pem(make_key(KeyKind("rsa-2048")))}, "key does not belong to"),
        ({"key": CA}, "key cannot be used as a private key"),
        ({"cert": KEY}, "cert cannot be used as a certificate"),
        ({"ca": b""}, "ca cannot be used as a certificate"),
    ],
)
def test_a_file_that_cannot_be_used_is_named(contents, said, tmp_path):
    with pytest.raises(SpecError, match=f"{tmp_path}/{said}"):
        read_client_files(*saved(tmp_path, **contents))


@pytest.mark.parametrize("command", [["kv", "get", "a"], ["doctor"], ["status"]], ids=" ".join)
def test_commands_say_so_before_they_connect(command, tmp_path):
    ca, cert, key = saved(tmp_path, key=encrypted(b"secret"))
    files = ["--cacert", ca, "--cert", cert, "--key", key]
    done = CliRunner().invoke(main, [*command, "--endpoints", "https://127.0.0.1:1", *files])
    assert f"The key in {key} is encrypted." in done.output + str(done.exception)


@pytest.mark.parametrize(
    ("content", "said"),
    [(b"".join(reversed(CHAIN)), "not its first"), (BROKEN["der"](CHAIN[0]), "It is DER")],
)
def test_pki_check_says_that_etcd_itself_needs_a_clean_file(content, said, tmp_path):
    dirty, clean, _ = saved(tmp_path, ca=content)
    assert said in CliRunner().invoke(main, ["pki", "check", dirty]).output
    assert "TLS-018" not in CliRunner().invoke(main, ["pki", "check", clean]).output


@pytest.mark.parametrize(("signer", "code"), [(ROOT, 0), (trustme.CA(), 1)])
def test_pki_check_takes_a_ca_among_its_files_as_the_one_that_must_accept(signer, code, tmp_path):
    ca, leaf = tmp_path / "ca.crt", tmp_path / "client.crt"
    ROOT.cert_pem.write_to_path(ca)
    signer.issue_cert("localhost").cert_chain_pems[0].write_to_path(leaf)
    ended = CliRunner().invoke(main, ["pki", "check", str(leaf), str(ca)])
    assert (ended.exit_code, "TLS-010" in ended.output) == (code, bool(code)), ended.output
    assert "Not checked" in CliRunner().invoke(main, ["pki", "check", str(leaf)]).output


def test_a_missing_file_is_still_an_oserror_for_programs(tmp_path):
    with pytest.raises(FileNotFoundError):
        Tls.from_files(tmp_path / "missing")


def test_a_key_that_was_encrypted_with_the_mark_of_its_passphrase_file_can_be_read():
    assert load_key(encrypted(b"\xef\xbb\xbfsecret"), b"secret")
    with pytest.raises(SpecError, match="passphrase is wrong"):
        load_key(encrypted(b"secret"), b"other")
