"""Every spelling of the path of a cluster file selects the same local cluster."""

from __future__ import annotations

import pytest

from etcdpilot.hosts.processes import all_processes
from lab.support.local.changing import Cluster

pytestmark = [pytest.mark.local, pytest.mark.timeout(180)]
FILE = ".etcdpilot/dev/cluster.yaml"


@pytest.fixture
def cluster(tmp_path):
    here = Cluster.at(tmp_path).begin_with(1)
    (tmp_path / "sub").mkdir()
    (tmp_path / "link").symlink_to(tmp_path)
    (tmp_path / "dev").symlink_to(here.state)
    (tmp_path / "sub" / "linked.yaml").symlink_to(here.file)
    yield here
    here.destroy()


def test_members_are_found_through_dots_and_links(cluster):
    for spelled in (f"sub/../{FILE}", f"link/{FILE}", "dev/cluster.yaml", "sub/linked.yaml"):
        assert "Nothing to do" in cluster.run("-f", spelled, "plan").out, spelled
    variables = {"ETCDPILOT_FILE": f"link/{FILE}", "ETCDPILOT_STATE": "sub/../dev"}
    assert "Nothing to do" in cluster.run("plan", env=variables).out
    before = cluster.members()
    cluster.run("up", "--dir", "sub/../dev")
    assert cluster.members() == before
    cluster.run("-f", f"sub/../{FILE}", "down")
    assert cluster.members() == {}


def test_members_that_were_started_with_another_spelling_need_no_restart(cluster):
    cluster.run("down")
    script = cluster.state / "members" / "etcd-0" / "run"
    spelled = f"{cluster.path}/link/sub/../.etcdpilot/dev"
    script.write_text(script.read_text().replace(str(cluster.state), spelled))
    cluster.run("up")
    before = cluster.members()
    (process,) = (each for each in all_processes() if each.pid == before["etcd-0"])
    assert f"--data-dir={spelled}/members/etcd-0/data" in process.arguments
    cluster.run("apply", "--yes")
    assert cluster.members() == before
    assert "Nothing to do" in cluster.run("plan").out
    cluster.run("down")
    assert cluster.members() == {}


def test_a_cluster_that_was_built_next_to_a_link_stays_there(cluster):
    cluster.run("down")
    (cluster.path / "template.yaml").write_text(cluster.file.read_text())
    (cluster.path / "sub" / "cluster.yaml").symlink_to(cluster.path / "template.yaml")
    cluster.run("-f", "sub/cluster.yaml", "apply", "--yes")
    assert (cluster.path / "sub" / "members" / "etcd-0" / "data").is_dir()
    cluster.run("-f", "link/sub/cluster.yaml", "down")
    assert cluster.members() == {}
