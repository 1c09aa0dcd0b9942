"""Edits stay pending also where no change has recorded a file: after `adopt`, or a lost site."""

import shutil

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.variants import HOSTS
from tests.simulation.lost_sites import lose_site
from tests.simulation.story_steps import must

OPTION = "max-txn-ops"


def set_option(user, value):
    with user.site.editing() as document:
        document["etcd"].setdefault("options", {})[OPTION] = value


def running(user):
    return {process.options.get(OPTION) for process in user.world.processes}


def just_adopted(begin):
    user = begin(origin="external", tls="off")
    site = user.site
    shutil.rmtree(site.state, ignore_errors=True)
    site.file.write_text(site.run(("adopt", *HOSTS[:3], "--name", "prod")).out)
    with site.editing() as document:
        document["etcd"]["source"] = {"directory": str(site.binaries(site.variant.release))}
    return user


@pytest.mark.parametrize("command", ["restart", "repair --yes", "member replace etcd-2"])
def test_an_edit_of_an_adopted_file_waits_for_apply(begin, command):
    user = just_adopted(begin)
    set_option(user, 200)
    if command != "restart":
        fault(user, "wipe", 2)
    assert OPTION in must(user, command)
    assert running(user) == {None} and len(user.world.processes) == 3
    must(user, "apply")
    assert running(user) == {"200"}
    assert not list(user.site.root.rglob("adopted/*.yaml"))


def test_a_lost_site_is_restored_as_it_was_applied_also_after_its_last_backup(begin):
    user = begin()
    set_option(user, 200)
    must(user, "apply")
    set_option(user, 300)
    with user.site.editing() as document:
        document["tls"] = {"mode": "off"}
        document["members"][0]["host"] = HOSTS[4]
    user.site.export_key(user.site.home / "recovery.key")
    lose_site(user)
    assert "stay pending" in must(user, "restore latest")
    assert running(user) == {"200"}
    urls = {process.options["advertise-client-urls"] for process in user.world.processes}
    assert f"https://{HOSTS[4]}:2379" in urls
    must(user, "apply")
    assert running(user) == {"300"} and why_unhealthy(user) == ""
