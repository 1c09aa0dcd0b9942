"""`upkeep run` replaces a member whose machine is gone."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long


def let_an_hour_pass(site: Site) -> None:
    """Change the recorded times, as if the problems had been found an hour ago."""
    (file,) = site.file.parent.glob(".etcdpilot/*/automatic-changes.json")
    history = json.loads(file.read_text())
    for problem in history["problems"]:
        problem["since"] = (datetime.now(UTC) - timedelta(hours=1)).isoformat()
    file.write_text(json.dumps(history))


@only_long
def test_a_spare_host_replaces_one_that_is_lost(lab: Lab, tmp_path: Path) -> None:
    lab.clean(4)
    *members, spare = (host.address for host in lab.hosts[:4])
    site = Site(lab, tmp_path / "prod").init(*members)
    site.write(f"{site.file.read_text()}\nupkeep: {{automatic: [replace], spare: [{spare}]}}\n")
    site.apply()
    repair = ("upkeep", "run", "--only", "repair")
    lab.cut("ctl", lab.hosts[2].name)
    # The others still reach it: removing it would only lower the fault tolerance.
    assert "nothing to repair" in site.run(*repair).stdout
    lab.heal()
    lab.hosts[2].power_cut()
    assert "If this lasts for another 30 minutes" in site.run(*repair).stdout
    let_an_hour_pass(site)
    assert "If `upkeep run` finds this" in site.run(*repair).stdout
    done = site.run(*repair).stdout
    assert "remove the old etcd-2" in done and "promote etcd-2" in done
    assert site.healthy() and spare in site.file.read_text()
    assert "nothing to repair" in site.run(*repair).stdout
    assert not site.json_output("plan", "-o", "json")["steps"]


@only_long
def test_a_host_whose_ssh_key_has_changed_is_reported_until_it_is_reached(lab: Lab, tmp_path: Path):
    lab.clean(3)
    first, second, third = (host.address for host in lab.hosts[:3])
    site = Site(lab, tmp_path / "prod").init(first, second, third)
    site.apply()
    known = lab.home / ".ssh/known_hosts"
    before = known.read_text()
    others = [line for line in before.splitlines() if not line.startswith(third)]
    key = next(line for line in others if line.startswith(second)).partition(" ")[2]
    words = ("upkeep", "run", "--only", "repair", "--only", "doctor", "-o", "json")
    known.write_text("\n".join([*others, f"{third} {key}\n"]))
    try:
        report = json.loads(site.run(*words, code=None).stdout)
    finally:
        known.write_text(before)
    warnings = {each["key"]: each["remedy"] for each in report["warnings"]}
    assert f"ssh-keygen -R {third}" in warnings["unchecked etcd-2"]
    assert report["tasks"][0]["text"] == "nothing to repair"
    assert "unchecked etcd-2" not in site.run(*words, code=None).stdout
