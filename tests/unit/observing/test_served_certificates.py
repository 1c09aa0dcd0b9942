"""Which ports are asked for their certificates."""

from etcdpilot.etcd.transport.dialer import MUTE
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.observing.certificates.external_certificates import likely_peer_ports
from etcdpilot.observing.probes.served_certificates import chains_at, port_at


async def test_the_peer_port_is_asked_if_the_client_port_has_already_been_silent():
    ports = tuple(port_at("a", Purpose.SERVER, ("https://127.0.0.1:1",)))
    token = MUTE.set({("127.0.0.1", 1): True})
    try:
        chains = await chains_at(ports, None)
    finally:
        MUTE.reset(token)
    assert [each.endpoint.port for each in likely_peer_ports(chains, ())] == [2]
