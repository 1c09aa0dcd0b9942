"""The snapshot before a step that cannot be undone is the way back, so it reaches the stores."""

import shutil

import pytest

from etcdpilot.model.errors import HostFailed
from lab.support.extent import only_long
from tests.simulation.story_steps import must


@pytest.mark.parametrize(
    "works", ["both", *(pytest.param(x, marks=only_long) for x in ("second", "none"))]
)
@pytest.mark.parametrize("in_pods", [True, pytest.param(False, marks=only_long)])
def test_the_snapshot_before_an_upgrade_reaches_each_store_that_works(begin, in_pods, works):
    user = begin(in_pods=in_pods)
    site = user.site
    stores = [site.home / "backups", site.home / "second"]
    shutil.rmtree(stores[0] / "prod" if works == "both" else stores[0])
    for _ in range(("both", "second", "none").index(works)):
        stores.pop(0).touch()
    with site.editing() as document:
        document["backup"]["copy"] = {"store": str(site.home / "second")}
    upgrade = "upgrade 3.5.38" + ("" if in_pods else f" --etcd-dir {site.root}/etcd/3.5.38")
    said = must(user, upgrade, HostFailed.exit_code if in_pods and not stores else 0)
    assert ("instead" in said) is (works != "both")
    for store in stores:
        assert {each.suffix for each in store.glob("prod/*")} == {".db", ".json", ".state"}
    assert any(site.state.glob("backups/prod/*.db")) is not (in_pods or bool(stores))
