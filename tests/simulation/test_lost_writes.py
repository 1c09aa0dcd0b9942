"""A cluster that is behind its own backup stays unhealthy until a person decides."""

import os
import re

import pytest

from lab.generators.simulate import actions, copy_faults
from lab.support.extent import long_case


def write(user, times):
    for _ in range(times):
        copy_faults.happen(user, "write", 0)


def boot_from_older_disks(user):
    """Return the name of the backup that has the lost writes."""
    copy_faults.happen(user, "image", 0)
    write(user, 5)
    name = user.type("backup save").text.partition("name: ")[2].split()[0]
    reset_disks(user)
    return name


def reset_disks(user):
    for member in range(3):
        actions.fault(user, "stop", member)
    for event in ("roll back", "start"):
        for member in range(3):
            copy_faults.happen(user, event, member)


def test_a_consent_covers_no_later_loss(begin):
    user = begin(tls="off")
    boot_from_older_disks(user)
    write(user, 2)
    assert user.type("repair --yes --accept-data-loss").code == 0
    reset_disks(user)
    assert user.type("status").code == 1
    assert "BAK-016" in user.type("upkeep run").text
    write(user, 9)
    assert "BAK-016" in user.type("doctor").text


@pytest.mark.parametrize("in_pods", [False, long_case(True)])
def test_no_write_backup_or_pruning_hides_a_loss_until_it_is_accepted(begin, in_pods):
    user = begin(tls="off", in_pods=in_pods)
    name = boot_from_older_disks(user)
    write(user, 40)  # nobody has looked while its revision was lower
    assert user.type("backup save --scheduled").code == 0
    copy_faults.happen(user, "compact", 0)
    assert user.type("backup prune --keep-last 1 --yes").code == 0
    for command, code in (("status", 1), ("doctor", 1), ("repair --yes", 3)):
        result = user.type(command)
        assert result.code == code and "BAK-016" in result.text, result.text

    assert user.type("repair --yes --accept-data-loss").code == 0
    assert [user.type(each).code for each in ("status", "doctor")] == [0, 0]
    assert name in user.type("backup list").text


def test_a_loss_blocks_no_repair_and_ends_with_a_restore(begin):
    user = begin(tls="off")
    name = boot_from_older_disks(user)
    actions.fault(user, "stop", 0)
    assert user.type("repair --yes").code == 3
    assert len(user.world.processes) == 3
    assert user.type(f"restore {name}").code == 0
    assert user.type("doctor").code == 0


@pytest.mark.parametrize("is_compacted", [False, long_case(True)])
def test_deletions_that_were_undone_are_lost_writes(begin, is_compacted):
    user = begin(tls="off")
    copy_faults.happen(user, "only deletes", 0)
    copy_faults.happen(user, "image", 0)
    write(user, 1)
    assert user.type("backup save").code == user.type("doctor").code == 0
    user.world.next_writes = []
    reset_disks(user)
    write(user, 20)
    if is_compacted:
        copy_faults.happen(user, "compact", 0)
    assert "BAK-016" in user.type("doctor").text


def test_a_backup_that_was_cut_short_is_reported(begin):
    user = begin(tls="off")
    os.truncate(re.search(r"file://(\S+)", user.type("backup save").text)[1], 100)
    assert "BAK-011" in user.type("doctor").text
