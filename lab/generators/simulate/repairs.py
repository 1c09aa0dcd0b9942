"""Runs `repair --yes`, and judges how it ends."""

from itertools import pairwise

from lab.generators.repair_table.traces import deviation
from lab.generators.simulate.consent import values_of
from lab.generators.simulate.documents import facts_of
from lab.generators.simulate.endings import lost_hosts
from lab.generators.simulate.health import faults
from lab.generators.simulate.questions import is_question, is_task_for_person
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.user import Failure, Harm
from lab.generators.simulate.variants import ONE_HOST

MOST_ANSWERS = 6
CALLED_OFF = "The interrupted rebuild is called off"


def repair(user, *, killed_at=0, answers=False, pick=0):
    """Repeat it after a kill. With `answers`, the user then agrees to what it asks. `pick`
    chooses among histories."""
    promises = user.world.promises
    was_restoring = user.is_replacing_data()
    cluster_id = promises.cluster_id
    was_destroyed = promises.is_destroyed
    result = user.type("repair --yes", killed_at)
    if result.code == KILLED:
        result = user.type("repair --yes")
    if promises.cluster_id != cluster_id and not (was_restoring or was_destroyed):
        raise Harm("`repair --yes` has replaced the cluster without a question.")
    judge(user, result)
    for _ in range(MOST_ANSWERS if answers else 0):
        ways = (
            tuple(each["argv"][1:]) for each in result.error.get("commands", ()) if each["argv"]
        )
        offered = [words for words in ways if words[0] == "repair"]
        if not offered or "--host" in offered[0] or result.code == 0:
            break
        if offered[0] == result.words:  # no option answers it
            break
        histories = [words for words in offered if "--member" in words]
        answer = histories[pick % len(histories)] if offered[0] in histories else offered[0]
        result = user.type_literally(with_host(user, with_member(user, answer, pick)))
        judge(user, result)
    return result


def with_host(user, words):
    """Fill in a spare host. A repeated suggestion gets the same one."""
    spare = user.spare_hosts()
    host = next((x for x in spare if x == user.chosen_hosts.get(words)), spare[0])
    user.chosen_hosts[words] = host
    return tuple(host if word == "HOST" else word for word in words)


def with_member(user, words, pick=0):
    """Fill in `--member NAME`, if the advice leaves the choice of a history open."""
    name = user.members[pick % len(user.members)]["name"]
    return tuple(
        name if pair == ("--member", "NAME") else pair[1] for pair in pairwise(("", *words))
    )


def has_unread_hosts(user):
    """Without a cluster file, a host that is lost looks like one that the user has not named."""
    variant = user.site.variant
    return variant.selection == ONE_HOST or (variant.is_over_ssh and bool(lost_hosts(user)))


def asks_for_same_history(result):
    offered = (each["argv"] for each in result.error["commands"] if each["argv"])
    given = values_of("--member", result.words)
    is_asked = facts_of(result.error).get("topic") == "history"
    return is_asked and bool(given) and any(values_of("--member", x) == given for x in offered)


def judge(user, result):
    """It must end healthy, or at what only a person knows or can do."""
    for move in (x for each in result.documents.results for x in each.get("moves", ())):
        if move["cure"] == "start" and has_unread_hosts(user):
            continue  # a start is tried before any question, but the model starts their members too
        if move["cure"] == "finish-rebuild" and CALLED_OFF in result.text:
            continue  # the model has no old members that return meanwhile
        if why := deviation(move):
            raise Failure(f"`repair` deviates from its model: {why}.")
    if result.code == 0:
        if fault := next(faults(user), ""):
            raise Failure(f"`repair` is content, but {fault}.")
        return
    if user.site.variant.is_over_ssh and asks_for_same_history(result):
        raise Failure("`repair` asks again whose data is kept, and offers the answer that it has.")
    if not (is_question(user, result) or is_task_for_person(user, result)):
        remedy = result.error["remedy"].partition("\n")[0]
        raise Failure(f"`repair` ends without a question: {result.error['what']} {remedy}")
