"""A cluster is not created empty beside its backups, unless it was destroyed on purpose."""

import re
import shutil
from unittest.mock import AsyncMock

import pytest

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.store_interface import StoreFailed
from etcdpilot.model.spec.backup_settings import INITIAL_KEEP
from lab.generators.simulate import sharing
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import followable
from lab.generators.simulate.variants import HOSTS
from tests.simulation.lost_sites import lose_site
from tests.simulation.story_steps import must, wait


@pytest.mark.parametrize("in_pods", [False, True], ids=["hosts", "pods"])
def test_a_lost_cluster_is_created_empty_only_with_the_option(begin, in_pods):
    user = begin(members=1, in_pods=in_pods)
    lose_site(user)
    must(user, "plan", 3)
    refused = user.type("apply")
    assert refused.code == 3 and "restore latest" in refused.text, refused.text
    assert not user.world.processes
    user.world.promises.is_destroyed = True
    assert "--empty" in followable(user, refused)[-1]
    must(user, "plan --empty")
    must(user, "apply --empty")
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("place", ["directory", "store", "Secret"])
def test_a_destroyed_cluster_is_created_again_without_it_but_not_its_lost_successor(begin, place):
    user = begin(members=1, in_pods=place == "Secret")
    if place == "store":
        sharing.edit_keys(user, 0)
        must(user, "state share")
    must(user, "destroy")
    if place != "directory":
        shutil.rmtree(user.site.file.parent / ".etcdpilot", ignore_errors=True)  # another machine
    must(user, "apply")

    if place == "directory":
        wait(user, 1)
        must(user, "backup save")
        lose_site(user)
        assert "not created empty" in must(user, "apply", 3)


@pytest.mark.parametrize("section", [None, {"keep": INITIAL_KEEP}], ids=["none", "of init"])
def test_the_snapshots_on_emptied_hosts_are_restored_as_printed(begin, section):
    user = begin(members=1)
    with user.site.editing() as document:
        del document["backup"]
        document |= {"backup": section} if section else {}
    user.world.settle()
    user.world.run_timers()
    write, files = 1 << user.world.promises.writes, user.world.machines[HOSTS[0]].files
    snapshots = {path: file for path, file in files.items() if path.startswith("/var/backups/")}
    lose_site(user)
    user.world.machines[HOSTS[0]].files |= snapshots

    restore = re.search(r"etcdpilot (restore etcd-0-\w+)", must(user, "apply", 3))[1]
    assert restore in user.type("doctor").text
    must(user, restore)
    assert user.world.leader.store.writes & write


def test_the_default_store_counts_if_the_namespace_is_lost(begin):
    user = begin(members=1, in_pods=True)
    with user.site.editing() as document:
        del document["backup"]
    must(user, "backup save")
    kept = shutil.copytree(user.site.state / "backups", user.site.home / "kept")
    lose_site(user)
    shutil.copytree(kept, user.site.state / "backups", dirs_exist_ok=True)
    assert "etcdpilot restore latest" in must(user, "apply", 3)
    must(user, "restore latest")


def test_a_store_that_cannot_be_read_may_have_backups(begin, monkeypatch):
    user = begin(members=1)
    lose_site(user)
    failure = StoreFailed("the store", "It does not answer.")
    monkeypatch.setattr(DirectoryStore, "list", AsyncMock(side_effect=failure))
    assert "may have backups" in must(user, "apply", 3)
    assert not user.world.processes
