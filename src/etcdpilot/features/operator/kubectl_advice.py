"""Rewords advice for the reader of a status, who has a spec and kubectl, and has run no command."""

import re
import shlex
from contextlib import suppress
from copy import replace
from functools import partial

from etcdpilot.features.operator.requests import WITHOUT_PLAN, read_request
from etcdpilot.model.advice import Advice, Command, Remedy, ShellSyntax, rendered
from etcdpilot.model.errors import SpecError
from etcdpilot.model.next_step import NextStep, Question, Repair, repairs_in
from etcdpilot.model.repair_picture import Cure
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.pods import pod_name
from etcdpilot.model.spec.resources import PAUSED, REQUEST, ResourceName
from etcdpilot.planning.repair.policy import UNSEATING

LONGEST = 2000  # characters of a message
OWN_WORK = ("apply", "up")
NEED_STORE = ("backup save", "restore latest", "restore FILE")
AGAIN = r"(?:un (?:the same |this |the )(?:etcdpilot )?(?:command )?again|epeat the command)"
WORDING = {
    f"R{AGAIN}": "The operator tries again",
    f"r{AGAIN}(?: to continue)?": "let the operator try again",
    r"(?<=[Tt]hen) run:(?=\nWait for the operator)": ":",
    "cluster file|(?<=match its )file": "spec",
    "this machine": "the operator",
}


def for_reader(advice: Advice, name: ResourceName) -> str:
    """Render advice. What kubectl cannot do stays a command of etcdpilot, for a laptop."""
    adapted = Remedy(advice).expanding(partial(with_kubectl, name))
    text = rendered(adapted, Selection(file=name.as_file, names_hosts=False))
    for pattern, wording in WORDING.items():
        text = re.sub(pattern, wording, text)
    return text[:LONGEST]


def step_remedy(step: NextStep, name: ResourceName) -> Remedy:
    """Word the next step with its own command in place of `repair`, if kubectl can request that."""
    if isinstance(step, Question) and "repair" in repairs_in(step.remedy):
        return Remedy(step.text, *(step_remedy(each, name) for each in step.offered))
    if not isinstance(step, Repair) or step.single is None:
        return step.remedy
    (cure, members), command = step.move, step.single
    if cure in UNSEATING:  # the operator has one plan for all of these
        command = Command("member replace {}", members[:1])
    if with_kubectl(name, command) is None:
        return step.remedy
    if cure is not Cure.START:
        return Remedy(step.label, command)
    describe = name.in_namespace("describe", "pod", *(pod_name(name.name, x) for x in members))
    why = "If a pod does not come back within some minutes, see why:"
    return Remedy(step.label, command, why, describe)


def with_kubectl(name: ResourceName, command: Command) -> Remedy | None:
    """Return what takes the place of a command, or None if it stays."""
    words = command.without_host().line().removeprefix("etcdpilot ")
    words = words.removesuffix(" --yes")
    if not name.has_store and words.startswith(NEED_STORE):
        return Remedy(with_file(command))
    if task := WITHOUT_PLAN.get(words):
        return with_new_value(name, f"{task.annotation}=")
    match command.verb:
        case verb if verb == "upkeep run" or words in OWN_WORK:
            return Remedy(
                "Wait for the operator, which does that. To follow it:", name.kubectl("describe")
            )
        case "upgrade" | "member add" | "member remove":
            return Remedy(f"Change the spec ({words}):", name.kubectl("edit"))
        case "state new-key":
            return Remedy(Command.shell("ssh-keygen -t ed25519 -N {} -f recovery.key", ""))
        case "down":
            return Remedy(name.annotate(PAUSED, "true"), command, name.annotate(PAUSED, None))
    with suppress(SpecError):
        request = read_request(words.replace("restore FILE", "restore latest"))
        return with_new_value(name, f"{REQUEST}={request.text} # ")
    return None


def with_file(command: Command) -> Command:
    """Return the command that saves or restores a file, for a spec that names no store."""
    group, *rest = command.words
    if group == "restore":
        return replace(command, words=(group, "FILE", *rest[1:]))
    return replace(command, words=(group, "save", "FILE"))


def with_new_value(name: ResourceName, beginning: str) -> Remedy:
    """Return the command that sets an annotation, with the time at the end of its value."""
    unique = ShellSyntax(shlex.quote(beginning) + "$(date +%s)")
    return Remedy(name.kubectl("annotate", "--overwrite").plus("{}", unique))
