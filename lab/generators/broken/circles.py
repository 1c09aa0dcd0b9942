"""Finds advice that leads back to a command that has just failed, with nothing to do in between."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Sequence

Words = Sequence[str]

ERROR = r"(?m)^✗ .*\n((?: +.*\n?)+)\Z"
OUR_COMMAND = r"(?m)(?:^ +|: )etcdpilot ([a-z].*)$"
# A diff, or the command of another program: after these, a second try may end differently.
OTHER_WORK = (
    r"(?m)^ +(\d+ )?[-+] "
    r"|(^ +|: )(ssh|sudo|systemctl|supervisorctl|docker|etcdctl|kill|mv|cp|chown|chmod|mkdir) "
)
AFTER_A_TASK = r"(?i)\b(then|after|afterwards|once|when)\b"
SAME_COMMAND = r"(?i)\brun (this|it|the same)( command)? again"
NEUTRAL = ("--yes", "--etcd-dir")
MOST_STEPS = 3


def circle_from(failed: Words, output: str, run: Callable[[Words], str]) -> str:
    """Follow the advice in the output of a failed command. Return the way back to it, or nothing.

    Only `doctor` is run on the way, because it changes nothing.
    """
    way = [failed]
    for _ in range(MOST_STEPS):
        advised = first_command(advice_in(output, way[-1][0]), way[-1])
        if not advised:
            break
        if any(repeats(advised, each) for each in way):
            return " -> ".join(each[0] for each in (*way, advised))
        if advised[0] != "doctor" or "--watch" in advised:
            break
        way.append(advised)
        output = run(advised)
    return ""


def advice_in(output: str, verb: str) -> str:
    """Return the advice of a closing error, or else the next step, or that of a finding."""
    errors = re.findall(ERROR, output)
    if errors and "Follow the finding" not in errors[-1]:
        return errors[-1]
    for label in ("Next step:", "To do:"):
        if passages := output.split(label)[1:]:
            return ":" + passages[0 if verb == "doctor" else -1].partition("\n\n")[0]
    return ""


def first_command(advice: str, own: Words) -> Words:
    """Return our command with which this advice begins, or nothing if there is a task before it."""
    command = re.search(OUR_COMMAND, advice) or re.search(SAME_COMMAND, advice)
    if command is None:
        return ()
    introduction = advice[: command.start()]
    words = shlex.split(command[1], comments=True) if "etcdpilot" in command[0] else own
    if re.search(OTHER_WORK, introduction):
        return ()
    is_for_the_cause = words[0] == "doctor" and re.search(r"\b(cause|why)\b", introduction)
    return () if re.search(AFTER_A_TASK, introduction) and not is_for_the_cause else words


def repeats(advised: Words, earlier: Words) -> bool:
    """Tell whether a command has no option, value or host that the earlier one lacked."""
    new, old = ({x for word in words for x in word.split(",")} for words in (advised, earlier))
    return advised[0] == earlier[0] and new <= {*old, *NEUTRAL}
