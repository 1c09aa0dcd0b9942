"""Sequences in which a record of the state directory is damaged or deleted."""

import pytest

from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.terminal import KILLED


@pytest.mark.parametrize("name", ["operations.json", "rotation.json", "authorities/peer-ca.crt"])
def test_a_cluster_can_be_stopped_with_a_damaged_record(begin, name):
    user = begin(consumers=True)
    record = user.site.state / name
    before = record.read_bytes() if record.exists() else None
    record.write_text("{")
    result = user.type("down")
    assert result.code == 0, result.text
    assert not user.world.processes
    assert record.read_text() == "{"
    record.write_bytes(before) if before else record.unlink()
    assert user.type("apply").code == 0
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("name", ["machines.json", "left-machines.json"])
@pytest.mark.parametrize("command", ["status", "apply", "member replace etcd-0"])
def test_a_record_of_machines_with_an_empty_entry_is_named(begin, name, command):
    user = begin()
    record = user.site.state / name
    record.write_text("[{}]")
    result = user.type(command)
    assert result.code == 2 and f"{name} is damaged" in result.text
    record.unlink()
    assert user.type("apply").code == 0


@pytest.mark.parametrize("until", ["trusted", "issued", None])
def test_a_rotation_is_finished_although_its_record_was_deleted(begin, until):
    user = begin()
    assert user.type("pki rotate-ca --yes").code == 0
    old = (user.site.state / "ca.crt").read_text()
    if until:
        assert user.type(f"pki rotate-ca --again --until {until}").code == 0
    else:
        assert user.type("pki rotate-ca --again --until issued").code == 0
        assert user.type("pki rotate-ca", killed_at="restart etcd").code == KILLED
    (user.site.state / "operations.json").unlink()
    assert "is not finished" in user.type("status").text
    result = user.type("pki rotate-ca --yes")
    assert result.code == 0, result.text
    new = (user.site.state / "ca.crt").read_text()
    assert old not in new and new.count("BEGIN") == 1
    assert user.type("plan --exit-code").code == 0
    assert why_unhealthy(user) == ""
