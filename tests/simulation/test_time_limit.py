"""--timeout during a change. Here it has always expired, so each run does as little as it may."""

import re
import shlex

import pytest

from etcdpilot.workflows.context.time_limit import TIME_LIMIT

TIMED_OUT = 124


@pytest.mark.parametrize(
    "command",
    [
        "member add etcd-3 192.0.2.13",
        "member replace etcd-2 192.0.2.13",
        "member remove etcd-2",
        "migrate --to 192.0.2.13 --to 192.0.2.14 --to 192.0.2.15",
        "upgrade 3.5.38 --etcd-dir {etcd}/3.5.38",
        "pki rotate-ca",
        "restore latest",
    ],
)
def test_the_cluster_works_whenever_a_change_stops_and_the_same_command_finishes_it(
    begin, monkeypatch, command
):
    user = begin()
    monkeypatch.setattr(TIME_LIMIT, "_seconds", 1.0)
    codes = []
    while codes[-1:] in ([], [TIMED_OUT]) and len(codes) < 20:
        codes.append(user.type(command.format(etcd=user.site.root / "etcd")).code)
        user.world.settle()
        assert user.world.leader and len(user.world.processes) >= 3 - ("remove" in command)
    assert codes[-1] == 0, "\n".join(user.transcript[-6:])
    assert (TIMED_OUT in codes) == (not command.startswith(("member remove", "restore")))
    assert user.type("plan --exit-code").code == 0, user.transcript[-1]


def test_the_advice_after_a_restart_has_timed_out_restarts_each_member_once(begin, monkeypatch):
    user = begin()
    monkeypatch.setattr(TIME_LIMIT, "_seconds", 1.0)
    results = [user.type("restart")]
    while results[-1].code == TIMED_OUT and len(results) < 5:
        user.world.settle()
        program, *words = shlex.split(results[-1].text.splitlines()[-1])
        assert program.endswith("etcdpilot"), results[-1].text
        results.append(user.type_literally(tuple(words)))
    assert [each.code for each in results] == [TIMED_OUT, TIMED_OUT, 0]
    restarted = re.findall(r"✓ \S+ restart (\S+)", "\n".join(each.text for each in results))
    assert sorted(restarted) == ["etcd-0", "etcd-1", "etcd-2"]
