"""A backup store is the same one, however its path is spelled as a URL."""

import re

from etcdpilot.clusterfile.load import load
from etcdpilot.workflows.context.timer_folders import store_folders
from tests.simulation.story_steps import must


def test_backups_reach_the_second_store_from_a_path_that_a_url_escapes(begin):
    user = begin(members=1)
    first, second = user.site.home / "backups@nas", user.site.home / "copies+1"
    with user.site.editing() as document:
        document["backup"] |= {"store": f"{first}/", "copy": {"store": str(second)}}
    first.mkdir()
    second.mkdir()

    must(user, "backup save")

    (saved,) = first.glob("*/*.json")
    assert (second / saved.relative_to(first)).read_bytes() == saved.read_bytes()
    assert "BAK-007" not in user.type("doctor").text


def test_the_url_that_a_save_prints_names_its_backup(begin):
    user = begin(members=1)
    url = re.search(r"file://\S+", must(user, "backup save"))[0]
    assert "intact" in must(user, f"backup verify {url}")
    assert "is restored" in must(user, f"restore {url}")

    elsewhere = url.replace("file://", "file:///elsewhere")
    assert "is not in the backup store" in must(user, f"backup verify {elsewhere}", code=2)


def test_timers_get_the_real_paths_of_the_stores(tmp_path):
    text = "name: a\netcd: {version: 3.6.18}\nmembers: [{name: a, host: h}]\n"
    wanted = load(text + "backup: {copy: {store: /mnt/a+b@nas}}").spec
    state = tmp_path / "José's clusters"
    assert store_folders(wanted, state) == [f"{state}/backups", "/mnt/a+b@nas"]
