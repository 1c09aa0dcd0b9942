"""Members with one fault get their steps once."""

from etcdpilot.console.findings.diagnosis_output import once_for_all
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import EditTarget, FileEdit
from etcdpilot.model.facts import Fix

HOSTS = {"m1": "10.0.0.1", "m2": "10.0.0.10"}
START = Command.shell("systemctl start etcd")


def folded(steps_of):
    advice = Remedy(*(steps_of(name, host) for name, host in HOSTS.items()))
    return advice, once_for_all(advice, list(HOSTS), HOSTS.values())


def test_steps_that_differ_only_in_their_host_stand_once():
    _, once = folded(lambda _, host: Remedy("Keep its data.", f"On {host}, start it:", START))
    assert once == (
        "For each of m1 and m2:\nKeep its data.\nOn its host, start it:\n    systemctl start etcd"
    )


def test_each_member_keeps_its_own_edit_before_the_shared_start():
    def steps_of(name, host):
        edit = FileEdit(EditTarget(name, host, "etcd.service"), "/e", "NAME=x\n", f"NAME={name}\n")
        return Fix(edit, "Then start it:", START).advice

    advice, once = folded(steps_of)
    assert once.commands == (START,) and once.edits == advice.edits
    assert "on 10.0.0.1, line 1:\n    - NAME=x\n    + NAME=m1" in str(once)
    assert str(once).endswith("+ NAME=m2\nThen start it:\n    systemctl start etcd")


def test_steps_that_name_a_member_keep_their_order():
    advice, once = folded(
        lambda name, host: Remedy(
            f"On {host}, stop it.", "Then:", Command("member replace {}", name)
        )
    )
    assert once is advice
