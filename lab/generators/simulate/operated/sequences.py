"""Draws what happens to an operated cluster, lives through it, and then corrects the spec."""

import math
import random
import traceback
from contextlib import nullcontext
from copy import replace
from dataclasses import dataclass
from functools import partial

import yaml

from etcdpilot.model.plans.events import Done, Started
from lab.generators.simulate import actions, drift
from lab.generators.simulate.in_pods import NODES
from lab.generators.simulate.operated.api import FORBIDDEN_CLASS
from lab.generators.simulate.operated.installation import AUTOMATIC, owner_of
from lab.generators.simulate.sequence import FAILED, HEALTHY, Run
from lab.generators.simulate.user import Failure
from lab.generators.simulate.variants import NEW, OLD, Variant
from lab.generators.simulate.world.host import NotSimulated
from lab.generators.simulate.world.kubernetes.control import HOSTNAME
from lab.generators.simulate.world.machine import FATAL_OPTION
from lab.generators.simulate.world.time import Endless

CHANGES = {
    "option": {"etcd": {"options": {"max-txn-ops": 256}}},
    "upgrade": {"etcd": {"version": NEW}},
    "five members": {"members": 5},
    "three members": {"members": 3},
    "manual repairs": {"upkeep": {"automatic": AUTOMATIC[:1]}},
    "correct": {},
}
INVALID = {
    "typo": {"backup": {"schedul": "daily"}},
    "wrong value": {"members": 1, "backup": {"schedule": "sometimes"}},
    "foreign key": {"upkeep": {"notify": {"command": "true"}}},
}
UNWORKABLE = {
    "fatal option": {"etcd": {"options": {FATAL_OPTION: 5}}},
    "refused pod": {"hosts": {"kubernetes": {"priority-class": FORBIDDEN_CLASS}}},
    "no node": {"hosts": {"kubernetes": {"node-selector": {HOSTNAME: "missing"}}}},
    "refused release": {"etcd": {"version": "3.4.45"}},
}
QUOTAS = {"no pods": ("Pod",), "no claims": ("PersistentVolumeClaim",), "quota raised": ()}
FAULTS = ("stop", "wipe", "lose", "return", "evict", "delete pods", "delete claim", "fill")
ANNOTATIONS = {
    "withdraw approval": ("approve", None),
    "withdraw request": ("request", None),
    "pause": ("paused", "true"),
    "go on": ("paused", None),
}
EDITS = (*CHANGES, *INVALID, *UNWORKABLE, *ANNOTATIONS)
ALL = (*EDITS, *QUOTAS, *FAULTS, "approve", "restart", "hours pass")
WITHDRAWALS = ("withdraw approval", "withdraw request")
# Each story draws one name from each of its parts.
STORIES = (
    (tuple(INVALID), (*FAULTS, "restart"), ("hours pass", *FAULTS[:2])),
    (tuple(UNWORKABLE), ("correct", *INVALID, *FAULTS)),
    (("request",), ("approve",), (*WITHDRAWALS, "hours pass", "restart")),
    (("request",), ("no pods", "no claims"), ("approve",), ("quota raised", *WITHDRAWALS)),
    (FAULTS, FAULTS, ("approve", *EDITS)),
    (("no pods", "no claims"), (*CHANGES, *FAULTS)),
    (tuple(CHANGES), ALL),
    (ALL, ALL, ALL),
)
TASKS = ("backup", "drill", "repair-backups", "diagnose")
REQUESTS = ("member replace etcd-0", "recover nospace", "repair --accept-data-loss")
ACCEPTING = {"accept": "BAK-008, CLU-003, CLU-004", "accept nothing": None}  # only the first counts
STORE = {"store fails": True, "store returns": False}
RETRY_SECONDS = 150  # of an hourly backup that has failed
BESIDES = (*TASKS, "backup", *REQUESTS, *ACCEPTING, *STORE, "hours pass", "lose", "wipe")
PAUSES = (2, 60, 400, 3600, 60, 3600, 60, 60)  # between the last rounds; a retry can take an hour


@dataclass(frozen=True)
class Happening:
    """A round follows it, in which `meanwhile` happens at the step with this number."""

    name: str
    pick: int = 0
    killed_at: int = 0
    meanwhile: str = ""
    step: int = 1
    has_round: bool = True
    failed_probe: tuple[str, int] | None = None  # in that round: see `unsettling.py`


@dataclass(frozen=True)
class OperatorSequence:
    happenings: tuple[Happening, ...]
    variant: Variant
    follows_advice: bool = False  # at the end, the owner does only what `nextStep` says


def draw(seed):
    """Draw a story, and up to three things that happen besides, and perhaps drift."""
    story, chance = draw_story(seed), random.Random(f"besides {seed}")
    happenings = list(story.happenings)
    for name in chance.sample(BESIDES, chance.choice((0, 1, 1, 2, 3))):
        happenings.insert(chance.randint(0, len(happenings)), draw_happening(chance, name))
    follows_advice = chance.random() < 0.6
    if chance.random() < 0.3:
        edit = draw_happening(chance, chance.choice(tuple(drift.DRIFT)))
        happenings.insert(chance.randint(0, len(happenings)), edit)
    return replace(story, happenings=tuple(happenings), follows_advice=follows_advice)


def draw_story(seed):
    chance = random.Random(f"operator {seed}")
    names = [chance.choice(part) for part in chance.choice(STORIES)]
    if chance.random() < 0.5:
        names.insert(chance.randrange(len(names) + 1), chance.choice(ALL))
    variant = Variant(
        in_pods=True,
        tls=chance.choice(("own", "off")),
        members=chance.choice((1, 3, 3, 3, 3, 3, 5)),
        release=OLD,
    )
    return OperatorSequence(tuple(draw_happening(chance, name) for name in names), variant)


def draw_happening(chance, name):
    others = (
        WITHDRAWALS if name == "approve" and chance.random() < 0.5 else (*EDITS, *FAULTS, *QUOTAS)
    )
    return Happening(
        name,
        pick=chance.randrange(30),
        killed_at=chance.randint(1, chance.choice((30, 200))) if chance.random() < 0.3 else 0,
        meanwhile=chance.choice(others) if chance.random() < 0.35 else "",
        step=chance.choice((1, 1, 2, 2, 3, 5)),
        has_round=name == "request" or chance.random() < 0.8,
    )


def happen(owner, name, pick=0):
    owner.counts[name, ""] += 1
    if name in CHANGES:
        owner.edit(CHANGES[name])
    elif name in INVALID | UNWORKABLE:
        owner.edit(mistake=(INVALID | UNWORKABLE)[name], is_invalid=name in INVALID)
    elif name in ANNOTATIONS:
        owner.annotate(*ANNOTATIONS[name])
    elif name in TASKS:
        owner.annotate(name, f"number-{pick}")
    elif name in REQUESTS:
        owner.annotate("request", name)
    elif name in ACCEPTING:
        owner.annotate("accept", ACCEPTING[name])
    elif name in drift.DRIFT:
        drift.edit(owner, name)
    elif name in STORE:
        set_store(owner, is_down=STORE[name])
    elif name in QUOTAS:
        owner.say(name)
        owner.world.kubernetes.used_up = QUOTAS[name]
    elif name in FAULTS:
        owner.notes.add("fault")
        if name == "fill" and (leader := owner.world.leader):  # it takes many writes
            if leader.store.is_full:
                return
            leader.data.store = leader.store.next(revision=leader.store.revision + 100_000)
            owner.world.settle()
        actions.fault(owner, name, pick)
    elif name == "hours pass":
        owner.say(name)
        owner.world.pass_time(3 * 3600)
    elif name == "request":
        owner.annotate("request", "restore latest")
    else:
        {"approve": owner.approve, "restart": owner.restart_operator}[name]()


def set_store(owner, *, is_down):
    if owner.world.kubernetes.is_store_down != is_down:
        owner.say("the store fails" if is_down else "the store returns")
        owner.world.kubernetes.is_store_down = is_down
        owner.judge.store_retried_by = math.inf if is_down else owner.world.seconds + RETRY_SECONDS


def act(owner, happening):
    """Faults come between two steps, where a plan must notice them. Edits also come within one."""
    happen(owner, happening.name, happening.pick)
    if not happening.has_round:
        return
    moment = Started if happening.meanwhile in EDITS and happening.pick % 2 else Done
    other = happening.meanwhile and partial(happen, owner, happening.meanwhile, happening.pick // 5)
    with (
        actions.failing(owner, *happening.failed_probe) if happening.failed_probe else nullcontext()
    ):
        owner.round(killed_at=happening.killed_at, meanwhile={(moment, happening.step): other})
    if happening.killed_at and happening.pick % 3:
        owner.restart_operator()


def settle(owner):
    """The owner corrects the spec, and approves what is proposed. They type no command."""
    owner.world.kubernetes.used_up = ()
    set_store(owner, is_down=False)
    actions.bring_back(owner, [each for each in owner.world.machines.values() if not each.is_on])
    owner.world.settle()
    owner.edit()
    owner.annotate("paused", None)
    ending = HEALTHY
    for pause in PAUSES:
        owner.round(after=pause)
        if owner.status["phase"] == "Healthy":
            return ending
        if owner.conditions["ApprovalNeeded"] == "True":
            owner.approve()
            ending = "healthy after an approval"
    problem = owner.status.get("problems", [{}])[0].get("what")
    raise Failure(f"The corrected spec leads nowhere: {problem}")


def follow_next_steps(owner):
    """The owner corrects the spec, and then only follows `nextStep`. Lost nodes stay lost, as long
    as each member can have one."""
    world = owner.world
    world.kubernetes.used_up = ()
    set_store(owner, is_down=False)
    lost = [each for each in world.machines.values() if not each.is_on]
    needed = max(owner.intended["members"], owner.status.get("voters", 0))
    if len(NODES) - len(lost) < needed:
        actions.bring_back(owner, lost)
    world.settle()
    owner.edit()
    for pause in (*PAUSES, *PAUSES):
        owner.round(after=pause)
        if owner.status["phase"] == "Healthy":
            return "healthy by the next steps"
        if owner.status["phase"] == "Paused":
            owner.annotate("paused", None)
        else:
            owner.follow(owner.status.get("nextStep", ""))
    raise Failure(f"The next step does not work: {owner.status.get('nextStep', '')[:80]}")


def live(site, sequence):
    owner, problem = owner_of(site, sequence.variant), ""
    try:
        for happening in sequence.happenings:
            act(owner, happening)
        ending = follow_next_steps(owner) if sequence.follows_advice else settle(owner)
    except Failure as failure:
        ending, problem = FAILED, str(failure)
        owner.transcript.append(
            yaml.safe_dump({x: owner.status.get(x) for x in ("nextStep", "problems")}, width=1000)
        )
    except (Exception, Endless, NotSimulated) as error:
        owner.transcript.append(traceback.format_exc())
        ending, problem = FAILED, f"The simulation raises {type(error).__name__}."
    is_harm = problem in owner.world.promises.harms
    return Run(ending, problem, "\n".join(owner.transcript), owner.counts, is_harm)


def simpler(sequence):
    for place, each in enumerate(sequence.happenings):
        before, after = sequence.happenings[:place], sequence.happenings[place + 1 :]
        plain = ({"killed_at": 0}, {"meanwhile": ""}, {"failed_probe": None})
        for instead in ((), *((replace(each, **change),) for change in plain)):
            if instead != (each,):
                yield replace(sequence, happenings=(*before, *instead, *after))
