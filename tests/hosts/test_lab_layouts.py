"""The lab's layouts work without etcdpilot, so that a test that fails on one blames the product."""

from __future__ import annotations

from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.engine_image import engine_folder
from lab.hosts.installations.field_layouts import FIELD_LAYOUTS
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.tutorial_cluster import Tutorial


@only_long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("layout", FIELD_LAYOUTS.values(), ids=FIELD_LAYOUTS)
def test_a_member_keeps_its_keys_through_a_restart_and_a_reboot(layout, tmp_path: Path) -> None:
    with Lab.up(1, node_image=str(engine_folder()) if layout.in_docker else "") as lab:
        site, host = Tutorial(lab, tmp_path, layout, members=1), lab.hosts[0]
        host.run(f"test -f {layout.data}/member/snap/db -a -f {layout.unit}")
        site.stop()
        assert not host.runs("etcd")
        site.start()
        until(lambda: site.etcdctl("get /kept/0 | grep x"), 60)
        host.reboot()
        if not layout.starts:
            site.start()
        until(lambda: site.etcdctl("get /kept/0 | grep x"), 60)
