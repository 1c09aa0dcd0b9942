"""A pod that fails on its node or its volume gets advice that fits Kubernetes."""

import json

import pytest

from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.world.machine import StartFailed
from lab.generators.simulate.world.world import World

DENIED = "cannot access data directory: mkdir /var/lib/etcd/data: permission denied"
FATAL = {"level": "fatal", "msg": "discovery failed", "error": DENIED}
LAST_LINES = {
    "fsGroup": json.dumps(FATAL, separators=(",", ":")),
    "kubernetes.io/arch": "exec /usr/local/bin/etcd: exec format error",
}


@pytest.mark.parametrize("advice", LAST_LINES)
def test_the_failed_command_and_doctor_name_the_cure(begin, monkeypatch, advice):
    def fail(*_):
        raise StartFailed(LAST_LINES[advice])

    user = begin(in_pods=True)
    with monkeypatch.context() as patch:
        patch.setattr(World, "open_data", fail)
        for command in ("restart etcd-1", "doctor"):
            last_advice = user.type(command).text.rpartition("Next step:")[2]
            assert advice in last_advice, user.transcript[-1]
    assert user.type("apply").code == 0, user.transcript[-1]
    assert why_unhealthy(user) == ""
