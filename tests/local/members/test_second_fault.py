"""One `repair` also finishes a rejoin during which another voter crashes."""

import shutil

import pytest

from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.etcd_versions import usual_etcd
from lab.support.extent import only_long
from lab.support.local.commands import Folder

pytestmark = pytest.mark.local

# Kills the process VICTIM when the request AFTER has succeeded for the first time.
PROGRAM = """
import os
from etcdpilot.etcd.api.member_list import ClusterService
request = getattr(ClusterService, os.environ["AFTER"])
async def with_crash(*arguments, **options):
    answer = await request(*arguments, **options)
    if victim := os.environ.pop("VICTIM", None):
        os.kill(int(victim), 9)
    return answer
setattr(ClusterService, os.environ["AFTER"], with_crash)
from etcdpilot.__main__ import run
run()
"""
# Kills it just before the learner starts.
AT_LEARNERS_START = """
import os
from etcdpilot.applying import services
start_and_wait = services.start_and_wait
async def with_crash(*arguments, **options):
    if victim := os.environ.pop("VICTIM", None):
        os.kill(int(victim), 9)
    await start_and_wait(*arguments, **options)
services.start_and_wait = with_crash
from etcdpilot.__main__ import run
run()
"""


def repair_with_crash(tmp_path, program, **variables):
    """Lose the data of etcd-2, and let etcd-1 crash during its repair. Return the output."""
    with LocalCluster(etcd=usual_etcd(), directory=tmp_path, tls=False) as cluster:
        folder = Folder.at(cluster.directory)
        folder.run("kv", "put", "key", "kept")
        cluster.kill("etcd-2")
        shutil.rmtree(cluster.wanted.member("etcd-2").paths.data)
        victim = str(folder.members()["etcd-1"])
        repair = folder.begin_python("-c", program, "repair", "--yes", VICTIM=victim, **variables)
        said = "".join(filter(None, repair.communicate(timeout=280)))
        assert repair.returncode == 0 and "start etcd-1" in said, said
        assert "3 of 3 voters" in folder.run("status").out
        assert "kept" in folder.run("kv", "get", "key").out
        return said


@pytest.mark.parametrize("after", ["remove", pytest.param("add_learner", marks=only_long)])
def test_a_rejoin_goes_on_when_the_quorum_is_back(tmp_path, after):
    assert "Repaired" in repair_with_crash(tmp_path, PROGRAM, AFTER=after)


def test_a_voter_that_exits_while_the_learner_fills_ends_the_wait_for_it(tmp_path):
    said = repair_with_crash(tmp_path, AT_LEARNERS_START)
    assert "etcd-1 has exited" in said and "did not start in time" not in said, said
