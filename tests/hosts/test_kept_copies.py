"""Kept copies are listed and fetched over SSH, with and without a cluster file."""

import pytest

from lab.hosts.installations.foreign_layouts import DEBIAN
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from tests.hosts.tutorial_cluster import Tutorial

pytestmark = [only_long, pytest.mark.timeout(600)]


def test_the_host_of_a_former_member_is_searched_and_a_silent_one_is_named(three_hosts, tmp_path):
    site = Site(three_hosts, tmp_path / "site")
    site.init().apply()
    site.ctl("put", "early", "write")
    first, second, last = (each["name"] for each in site.json_output("status")["members"])
    site.run("member", "remove", last, "--yes")
    site.ctl("del", "early")

    site.member(second).unplug()
    listed = site.json_output("backup", "list")
    site.member(second).replug()

    (copy,) = listed["kept_copies"]
    assert copy["member"] == last and copy["reason"].startswith("member remove")
    assert [each["member"] for each in listed["not_searched"]] == [second]
    site.run("restore", copy["name"], "--yes", "--yes-i-mean", "prod")
    assert "write" in site.ctl("get", "early")
    assert f"{first}:/var/lib/etcd.aside-" in site.run("backup", "list").stdout


def test_a_unit_of_somebody_else_is_rebuilt_from_its_renamed_data(three_hosts, tmp_path):
    site = Tutorial(three_hosts, tmp_path, DEBIAN, members=1)
    site.stop()
    site.hosts[0].run(f"cd {DEBIAN.data} && mv member member.bak")
    host = ("--host", site.hosts[0].address)
    (copy,) = site.json_output("backup", "list", *host)["kept_copies"]
    site.run("repair", "--yes", "--rebuild", "--accept-data-loss", "--backup", copy["name"], *host)
    assert site.etcdctl("get /kept/1 | grep kept")
