"""`status` connects to each member and reads when its certificate expires, with the CA certificates
that the user trusts."""

from __future__ import annotations

import asyncio
import ssl

import pytest
import trustme

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.tls_context import client_context, shared_context
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.observing.probes.listeners import certificate_end
from etcdpilot.observing.probes.served_certificates import port_at


@pytest.mark.parametrize("curve", ["prime256v1", "secp384r1"])
async def test_the_expiry_of_a_certificate_is_read_with_every_curve(curve: str) -> None:
    ca = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("127.0.0.1").configure_cert(context)
    context.set_ecdh_curve(curve)
    client = ca.issue_cert("client@example.test")
    chain = b"".join(each.bytes() for each in client.cert_chain_pems)
    own = TlsCredentials(ca.cert_pem.bytes(), chain, client.private_key_pem.bytes())
    server = await asyncio.start_server(lambda _, __: None, "127.0.0.1", 0, ssl=context)
    async with server:
        port = server.sockets[0].getsockname()[1]
        found = await certificate_end(Endpoint("127.0.0.1", port, True), own)
    assert isinstance(found, Known), found


def test_a_ca_file_may_have_comments_in_any_language() -> None:
    """As /etc/pki/tls/certs/ca-bundle.crt of Fedora has."""
    certificate = trustme.CA().cert_pem.bytes()
    context = client_context("# Főtanúsítvány\n".encode() + certificate, None, None)
    assert len(context.get_ca_certs()) == 1


def test_the_cas_of_the_machine_are_parsed_again_only_after_a_change(tmp_path, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    trustme.CA().cert_pem.write_to_path(tmp_path / "ca.pem")
    first = shared_context(None, None, None, "h2")
    assert shared_context(None, None, None, "h2") is first

    trustme.CA().cert_pem.write_to_path(tmp_path / "ca.pem")
    assert shared_context(None, None, None, "h2").get_ca_certs() != first.get_ca_certs()


def test_no_certificate_has_to_cover_the_address_that_stands_for_all():
    urls = ("https://192.0.2.1:2379", "https://0.0.0.0:2379", "https://[::]:2379")
    (port,) = port_at("a", Purpose.SERVER, urls)
    assert port.hosts == ("192.0.2.1",)
