"""`status` does not wait for a diagnosis while a member hangs. Its remedy is still that of
`doctor`, and so is the cause that `repair` and the timer name.

tests/simulation/test_one_judgement.py has the other faults, and the other readers.
"""

import os
import signal

import pytest

from lab.support.extent import only_long
from tests.local.doctor.endpoint_commands import healthy, run, until

pytestmark = [pytest.mark.local, pytest.mark.timeout(240), pytest.mark.asyncio]


@only_long
async def test_while_a_member_hangs_all_give_the_same_remedy(folder):
    await run(folder, "up", "--no-tls")
    rows = (await healthy(folder))["members"]
    follower = next(row["name"] for row in rows if not row["is_leader"])
    other = next(row for row in rows if row["name"] != follower)
    os.kill(folder.members()[follower], signal.SIGSTOP)
    for selection in ((), ("--endpoints", other["client_urls"][0])):
        by_status = await until(
            folder, ("status", *selection), lambda x: is_it(x["worst"], follower)
        )
        by_doctor = await until(
            folder,
            ("doctor", *selection),
            lambda x: is_it(next(iter(x["findings"]), None), follower),
        )
        assert by_status["worst"]["remedy"] == by_doctor["findings"][0]["remedy"]
        if not selection:
            assert by_status["next_step"]["remedy"].endswith("etcdpilot repair")

    by_repair = (await run(folder, "repair", "--dry-run", "-o", "json", code=1)).document
    assert is_it(by_repair["causes"][0], follower) and by_repair["plans"]
    tasks = ("--only", "repair", "--only", "doctor")
    by_timer = (await run(folder, "upkeep", "run", *tasks, "-o", "json", code=1)).document
    assert by_timer["tasks"][0]["text"] == "the next repair is left to a person"
    assert by_timer["needs_person"][0]["key"] == f"CLU-004 {follower}"


def is_it(finding, member):
    return finding is not None and (finding["rule"], finding["where"]) == ("CLU-004", member)
