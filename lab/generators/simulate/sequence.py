"""Lives through a sequence, and then follows etcdpilot's advice until the cluster is healthy."""

import re
import traceback
from collections import Counter
from contextlib import nullcontext
from copy import replace
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise

from lab.generators.simulate import actions, advice, fatal_changes, regrets, second_machine
from lab.generators.simulate.adopting import adopt_broken
from lab.generators.simulate.commands import (
    BOTH_LOOKS,
    CHANGING,
    LOOKING,
    MAINTAINING,
    REVOKING,
    WHEN_SHARED,
)
from lab.generators.simulate.drawing import simpler
from lab.generators.simulate.editing import edit_as_advised, edit_for
from lab.generators.simulate.endings import EXCLUSIONS, QUESTIONS, lost_hosts
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.questions import is_question
from lab.generators.simulate.repairs import judge, repair, with_host, with_member
from lab.generators.simulate.user import Failure, Harm, User
from lab.generators.simulate.variants import RELEASES
from lab.generators.simulate.verdicts import look_twice

MOST_COMMANDS = 25  # of the advice, at the end
HEALTHY, FAILED = "healthy", "FAILED"
# If one of these succeeds, it has achieved something without any step.
WITHOUT_STEPS = ("pki import", "state import", "destroy")
VARYING = re.compile(r"etcd-\d+|\b[0-9a-f]{12,}\b|\d[\d.]*")


class DeadEnd(Failure):
    """No advice is left that was not tried. `problems`: the JSON of all that was reported since
    the faults have ended. `last`: that of the last `apply`, or `doctor` for an external cluster."""

    def __init__(self, why, problems, last):
        super().__init__(f"The advice leads nowhere: {why}. {last.get('what', '')}")
        self.problems = problems
        self.last = last


@dataclass(frozen=True)
class Run:
    ending: str  # HEALTHY, FAILED, or the code of a question or an exclusion
    problem: str
    transcript: str
    counts: Counter
    is_harm: bool = False  # otherwise, a failure is a dead end or a wrong output
    regrets: Counter = field(default_factory=Counter)

    @property
    def kind(self):
        """The same for failures that probably have the same cause."""
        return VARYING.sub("N", self.problem)


def live(site, sequence):
    site.begin(sequence.variant, 1)
    site.world.guards_reach_peers = sequence.guards_reach_peers
    user, ending, problem, is_harm = User(site), HEALTHY, "", False
    try:
        if any(each.outdated for each in sequence.actions):
            user.second = second_machine.clone_of(user)
        for action in sequence.actions:
            act(user, action)
        settle(user, hosts_return=sequence.hosts_return)
        if user.revocations.is_undone(user):
            raise Harm("The healthy cluster accepts a certificate that was revoked.")
    except Failure as failure:
        problem, is_harm = str(failure), isinstance(failure, Harm)
        allowed = (*QUESTIONS, *EXCLUSIONS) if isinstance(failure, DeadEnd) else ()
        ending = next((each.code for each in allowed if each.applies(user, failure)), FAILED)
    except Exception as error:
        user.transcript.append(traceback.format_exc())
        ending, problem = FAILED, f"The simulation raises {type(error).__name__}."
    transcript = "\n".join(user.transcript).replace(str(site.root), "")
    regretted = user.regret.counts if user.regret else Counter()
    return Run(ending, problem, transcript, user.counts, is_harm, regretted)


def act(user, action):
    if regrets.is_of_regret(action):
        regrets.act(user, action)
        return
    if action.name == "copy":
        user.say("copies the cluster file and the state to a second machine")
        user.second = second_machine.clone_of(user)
        return
    if action.outdated:
        if not user.world.promises.is_destroyed:  # nothing is left that could record it
            there = partial(act, user, replace(action, outdated="", then=""))
            second_machine.act_there(user, action.outdated, there, catches_up=bool(action.then))
        return
    if action.name == "repair" and action.failed_probe:
        with actions.failing(user, *action.failed_probe):
            result = user.type("repair --yes")
        if result.code == 0:  # it may stop at what it could not read, but not be content with it
            judge(user, result)
    if action.name == "repair":
        repair(user, killed_at=action.killed_at, answers=bool(action.then), pick=action.pick)
        return
    if action.name == BOTH_LOOKS:
        look_twice(user)
        return
    if action.name == "fatal change":
        fatal_changes.try_and_correct(user, action)
        return
    if action.name == "adopt":
        is_adopted = user.site.variant.origin == "adopted"  # a simpler sequence may not be
        if is_adopted and (result := adopt_broken(user, action.pick)) and action.then:
            for words in followable(user, result)[:1]:
                follow(user, (*words, *user.site.selection), result)
        return
    command = actions.prepare(user, action)
    user.check_promises()
    if command is None:
        return
    if action.meanwhile:
        fault, steps = action.meanwhile
        user.meanwhile = [
            *[None] * (steps - 1),
            lambda: actions.fault_meanwhile(user, fault, steps, action.pick // 5),
        ]
    with actions.failing(user, *action.failed_probe) if action.failed_probe else nullcontext():
        result = user.type(command, action.killed_at)
    user.meanwhile = []
    # The advice for a failed probe is outdated once that works again.
    if result.code and (action.then == "repeat" or (action.then and action.failed_probe)):
        repeated = user.type_literally(result.words)
        if result.words[0] == "repair":
            judge(user, repeated)
    elif result.code > 0 and action.then == "advice":
        for words in followable(user, result)[:1]:
            follow(user, words, result)


def follow(user, words, adviser):
    """Type a command. As the first suggestion of `adviser`, it may be refused only to ask."""
    if words[0] == "repair":
        result = user.type_literally(words)
        judge(user, result)
        return result
    first = advice.first_suggestion(adviser) if adviser else ()
    if not first or filled_in(user, first) != words or advice.parse(words)[0] in LOOKING:
        return user.type_literally(words)
    shown = [x for x in adviser.documents.problems if "Next step:" in x["remedy"]]
    for step in adviser.documents.steps or shown or [adviser.error]:
        edit_for(user, step)
    result = user.type_literally(words)
    is_refused = result.code in (2, 3) and result.error and not result.events("planned")
    user.counts["first suggestion", "refused" if is_refused else "accepted"] += 1
    if is_refused and not is_question(user, result):
        names = [advice.parse(each.words)[0] for each in (adviser, result)]
        raise Failure(
            "`{}` suggests `{}`, which is refused: ".format(*names) + result.error["what"]
        )
    return result


def followable(user, result):
    """List the advised commands that the user can complete and run."""
    filled = [filled_in(user, words) for words in advice.advised(result)]
    complete = [words for words in filled if not any(map(advice.PLACEHOLDER.fullmatch, words))]
    complete = [words for words in complete if "later.db" not in words]  # made on a member's host
    if user.site.variant.is_over_ssh:
        complete = [words for words in complete if not advice.is_salvage_of_files(words)]
    return [
        words
        for words in complete
        if advice.parse(words)[0]
        in (*CHANGING, *LOOKING, *MAINTAINING, *REVOKING, *WHEN_SHARED, "repair")
        or advice.removed_by_etcdctl(words)
    ]


def filled_in(user, words):
    """The user only fills in a spare host, the newest backup, signed certificates, or binaries."""
    match words:
        case ("repair", *rest) if "--yes" not in rest:
            return filled_in(user, (*words, "--yes"))
        case ("repair", *rest) if "NAME" in rest:
            return with_member(user, words)
        case ("repair", *rest) if "FILE" in rest and user.site.variant.is_over_ssh:
            backup = {("--backup", "FILE"): user.site.last_backup or "FILE"}
            return tuple(backup.get(pair, pair[1]) for pair in pairwise(("", *words)))
        case ("restore", "FILE", *rest):
            return ("restore", "latest", *rest)
        case ("state", "take-over", *_) if needs_recovery_key(user):
            return tuple(f"{user.site.home}/recovery.key" if x == "FILE" else x for x in words)
        case ("upgrade", release, *_) if not user.world.leader and release in RELEASES:
            return tuple(str(user.site.binaries(release)) if x == "DIR" else x for x in words)
        case ("member", "update", *_):  # no machine has a new address
            return words
        case ("pki", "import", *rest):
            others = (word for word in rest if word not in ("--ca", "CA.crt", "FILE", "FILES…"))
            return ("pki", "import", *user.site.signed_files, *others)
    return with_host(user, words)


def needs_recovery_key(user):
    """Otherwise the user tries the ways without it. Pods have none without CAs, or with half a
    state. New CAs need a lock on most hosts."""
    if "state lost" in user.notes and 2 * len(lost_hosts(user)) >= len(user.members):
        return True
    is_half = any(user.counts[each, "killed"] for each in ("state import", "state take-over"))
    return user.site.variant.in_pods and (is_half or user.site.variant.tls == "off")


def settle(user, *, hosts_return=True):
    """Nothing fails any more. The user types `apply`, and then what the outputs suggest: the first
    suggestion of the last output that was not tried since the cluster last changed. If none is
    left, they edit the cluster file as an output says."""
    site = user.site
    actions.end_faults(user, hosts_return=hosts_return)
    is_external = site.variant.origin == "external"
    first = [
        (name, *site.selection) for name in (("doctor",) if is_external else ("apply", "doctor"))
    ]
    waiting, tried, begun = [*user.unfinished, *first], set(), len(user.results)
    adviser = None
    while len(user.results) - begun < MOST_COMMANDS:
        if not waiting and not edit_as_advised(user, user.results[begun:]):
            break
        adviser = adviser if waiting else None
        waiting = waiting or list(first)
        words, before = waiting.pop(0), progress(user)
        if (words, before) in tried:
            continue
        tried.add((words, before))
        result = follow(user, words, adviser)
        is_done = words == first[0] and result.code in (0, 1) and not why_unhealthy(user)
        if is_done and (is_external or user.type("plan --exit-code").code == 0):
            return
        suggested = followable(user, result) if result.code or words == first[-1] else []
        adviser = result if suggested else None
        waiting = [*suggested, *(waiting if progress(user) == before else first)]
    results = user.results[begun:]
    problems = [problem for each in results for problem in each.documents.problems]
    own = [x for each in results if each.words == first[0] for x in each.documents.problems]
    why = why_unhealthy(user) or "etcdpilot is not content"
    raise DeadEnd(why, problems, own[-1] if own else {})


def has_achieved(result):
    if result.code != 0:  # with 4, the steps that were done have made others necessary
        return result.code == 4 and bool(result.events("done"))
    # A shared state was changed, or a state was taken from a backup.
    if any(each.get("changed") or each.get("backup") for each in result.documents.results):
        return True
    return bool(result.events("done")) or advice.parse(result.words)[0] in WITHOUT_STEPS


def progress(user):
    """Stays the same if a command achieves nothing."""
    world = user.world
    return (
        user.site.file.read_text(),
        frozenset(x.words for x in user.results if x.code == 0 and "--allow-revert" in x.words),
        sum(map(has_achieved, user.results)),
        tuple(
            (each.pid, each.store.is_full, *each.store.members.values()) for each in world.processes
        ),
        tuple(
            (*each.data, *(x.content for at, x in each.files.items() if ".generation" not in at))
            for each in world.machines.values()
        ),
    )


def shrink(site, sequence, run, live=live, simpler=simpler):
    """The simplest sequence that fails in the same way, and its run."""
    for candidate in simpler(sequence):
        again = live(site, candidate)
        if (again.ending, again.kind) == (run.ending, run.kind):
            return shrink(site, candidate, again, live, simpler)
    return sequence, run


def story(seed, sequence, run):
    return f"seed {seed}: {run.problem}\n{sequence}\n\n{run.transcript}\n"
