"""Words the steps for several members with one fault once. JSON has them for each member."""

import re
from collections.abc import Collection, Sequence

from etcdpilot.model.advice import INDENT, Part, Remedy
from etcdpilot.model.edits import AccessEdit, FileEdit
from etcdpilot.model.sentences import listed


def once_for_all(advice: Remedy, names: Sequence[str], hosts: Collection[str]) -> Remedy:
    """Fold advice that takes each of these members through the same steps, on its own host.

    Only their edits of files may differ. Any other difference, such as a command with a member's
    name, may need its order, so that advice is returned as it is.
    """
    steps, count = steps_in(advice), len(names)
    if count < 2 or not steps or len(steps) % count:
        return advice
    own_edits = (each for each in advice.edits if isinstance(each, FileEdit | AccessEdit))
    edits = steps_in(Remedy(*(each.wording for each in own_edits)))
    each_has = len(steps) // count
    folded: list[Remedy] = []
    for number in range(each_has):
        variants = steps[number::each_has]
        general = [on_its_host(each, hosts) for each in variants]
        if all(each == general[0] for each in general):
            folded.append(general[0])
        elif all(each in edits for each in variants):
            folded += variants
        else:
            return advice
    if len(folded) == len(steps):
        return advice
    return Remedy(f"For each of {listed(tuple(names))}:", *folded, edits=advice.edits)


def steps_in(advice: Remedy) -> list[Remedy]:
    """Split advice into its sentences, each with the commands or lines that stand below it."""
    steps: list[list[tuple[Part, ...]]] = []
    for line in filter(None, advice.lines()):
        is_below = isinstance(line[0], str) and line[0].startswith(INDENT)
        if not (is_below and steps):
            steps.append([])
        steps[-1].append(line)
    return [Remedy(*lines) for lines in steps]


def on_its_host(step: Remedy, hosts: Collection[str]) -> Remedy:
    """Put "its host" in place of the host that a step names."""
    names = "|".join(re.escape(host) for host in hosts if host)
    if not names:
        return step
    host = re.compile(rf"\b([Oo]n) (?:{names})(?=[,:]|\.?$|\.? )")
    return step.reworded(lambda text: host.sub(r"\1 its host", text))
