"""Without a cluster file, `repair` also shows its loss, and offers what a person has renamed."""

import re

import pytest

from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.broken_cluster import USUAL, Broken

pytestmark = [pytest.mark.timeout(1200), only_long]


def test_renamed_data_of_other_peoples_units_is_offered(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, USUAL)
    first, *others = site.hosts
    rename = f"cd {site.layout.data} && mv member member.bak"
    site.stop(first)
    until(lambda: site.etcdctl("put /late/key x", at=others[0]), 60)
    site.stop(*others)
    for host in others:
        host.run(rename)
    said = site.repair(code=3)
    assert said.index("is missing") < said.index("member.bak") < said.index("/late/: 1 key lost")

    first.run(rename)
    said = site.repair(code=3)
    name = re.search(r"--rebuild --backup (\S+member\.bak)", said)[1]
    site.repair("--rebuild", "--backup", name, "--accept-data-loss")
    site.assert_whole()
