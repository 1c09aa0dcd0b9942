"""Runs `repair --yes`, and judges how it ends."""

from etcdpilot.model.next_step import PURPOSES
from etcdpilot.state.directory import StateFolder
from tests.simulation import advice, sharing
from tests.simulation.health import faults
from tests.simulation.terminal import KILLED
from tests.simulation.user import Failure

MOST_ANSWERS = 6


def repair(user, *, killed_at=0, answers=False):
    """Repeat it after a kill. With `answers`, the user then agrees to what it asks."""
    promises = user.world.promises
    was_restoring = sharing.begun(StateFolder(user.site.state))
    cluster_id = promises.cluster_id
    result = user.type("repair --yes", killed_at)
    if result.code == KILLED:
        result = user.type("repair --yes")
    if promises.cluster_id != cluster_id and not (was_restoring or promises.is_destroyed):
        raise Failure("`repair --yes` has replaced the cluster without a question.")
    judge(user, result)
    for _ in range(MOST_ANSWERS if answers else 0):
        answer = next((words for words in advice.advised(result) if words[0] == "repair"), None)
        if answer is None or result.code == 0:
            break
        result = user.type_literally(answer)
        judge(user, result)
    return result


def judge(user, result):
    """It must end healthy, at a question, or at a task that is none of its own repairs."""
    if result.code == 0:
        if fault := next(faults(user), ""):
            raise Failure(f"`repair` is content, but {fault}.")
        return
    if "topic" in result.error["facts"] or user.site.variant.origin == "external":
        return
    commands = [each["argv"] for each in result.error["commands"] if each["argv"]]
    if not commands or commands[0][0] != "etcdpilot":
        return
    words = tuple(commands[0][1:])
    if any(map(advice.PLACEHOLDER.fullmatch, words)) or user.world.promises.is_destroyed:
        return
    name = advice.parse(words)[0]
    if name in PURPOSES and user.type_literally(words).code == 0 and not any(faults(user)):
        raise Failure(f"`repair` leaves `{name}` to the user: {result.error['what']}")
