"""Judges `status` and `doctor` by the simulated world, and by each other."""

import re

from lab.generators.simulate import advice
from lab.generators.simulate.health import faults
from lab.generators.simulate.user import Failure

# Neither is an error: the learner may be somebody's work, and the old members may be out of sight.
MAY_PASS = ("a learner is left", "an old cluster accepts writes too")


def look_twice(user):
    """Both must see each fault, and name the same next command.

    `doctor` looks deeper, so it alone may find a fault in a cluster that serves.
    """
    status, doctor = user.type("status"), user.type("doctor")
    fault = next((each for each in faults(user) if each not in MAY_PASS), "")
    for name, result in (("status", status), ("doctor", doctor)):
        if fault and result.code == 0:
            raise Failure(f"`{name}` is content, but {fault}.")
    if status.code and not doctor.code:
        raise Failure("`status` finds a fault, and `doctor` none.")
    first, second = next_commands(status), next_commands(doctor)
    if status.code and first and first != second:
        raise Failure(f"The next step of `status` has {first}, and that of `doctor` {second}.")


def next_commands(result):
    """Name the commands of the next step, or none if it only says to look deeper."""
    step = re.search(r"(?m)^Next step:.*(\n .*)*", result.text)
    suggested = advice.suggestions(step[0] if step else "", complete=True)
    return [name for words in suggested if (name := advice.parse(words)[0]) != "doctor"]
