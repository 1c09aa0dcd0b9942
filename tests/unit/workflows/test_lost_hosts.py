"""A rebuild probes the members that it leaves out, with the shell beside the data."""

import socket

import pytest

from etcdpilot.hosts.member_data import MemberData
from etcdpilot.hosts.this_machine import LocalMachine
from etcdpilot.model.errors import Refused
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import LogSource
from etcdpilot.workflows.repair.lost_hosts import require_left_out_lost
from etcdpilot.workflows.repair.rebuild import Rebuild


def rebuild_without(url):
    place = MemberLocation("a", {"initial-cluster": f"b={url}"}, "/data", LogSource())
    return Rebuild({"a": MemberData(LocalMachine().run, place)}, supervisor=None)


async def test_a_member_is_left_out_only_once_its_peer_port_is_closed():
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        rebuild = rebuild_without(f"http://127.0.0.1:{port.getsockname()[1]}")
        assert await require_left_out_lost(rebuild, ["b"], ()) == ""
        port.listen()
        with pytest.raises(Refused, match="b is not lost"):
            await require_left_out_lost(rebuild, ["b"], ())


async def test_a_member_that_cannot_be_probed_is_named():
    caution = await require_left_out_lost(rebuild_without("unix://b"), ["b"], ())
    assert "No host could probe b" in caution
