"""Looks at the peer ports of members that run, but have no leader or no connection to another."""

import ssl
from collections.abc import Sequence
from copy import replace

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.errors import SpecError
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.reachability import PeerListener, SigningCa
from etcdpilot.observing.probes.ports import ask_peer, knock, unverifying_context
from etcdpilot.observing.probes.served_certificates import chain_at
from etcdpilot.pki.certificate_parser import read_certificates

SECONDS = 3.0  # asked only after a fault, and a busy machine needs over a second for handshakes


async def peer_listener(url: str, own: TlsCredentials | None) -> PeerListener | None:
    """None for a URL that this machine cannot use, such as unix://…"""
    try:
        endpoint = Endpoint.parse(url)
    except SpecError:
        return None
    port = await knock(endpoint, SECONDS)
    if not port.accepts:
        return PeerListener(url, port)
    plain = str(replace(endpoint, secure=False))
    if not endpoint.secure and (answer := await ask_peer(plain, own, SECONDS)).members:
        return PeerListener(url, answer.port)
    chain = await chain_at(endpoint, unverifying_context(own), SECONDS)
    if isinstance(chain, Known):
        return PeerListener(url, port, not endpoint.secure, signer_of(chain.value))
    is_plain = endpoint.secure and bool((await ask_peer(plain, own, SECONDS)).members)
    return PeerListener(url, port, is_plain)


def signer_of(chain: Sequence[bytes]) -> SigningCa | None:
    try:
        found = read_certificates("".join(map(ssl.DER_cert_to_PEM_cert, chain)).encode())
    except SpecError:
        return None
    signed = [each for each in found if not each.is_self_issued]
    return SigningCa(signed[-1].issuer, signed[-1].authority_key_id) if signed else None
