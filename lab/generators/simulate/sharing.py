"""Sequences with a shared state: machines take turns, and the store fails."""

import random
import shutil
from contextlib import suppress

from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from etcdpilot.model.store_errors import StateUnavailable
from etcdpilot.state import restores

# How often each is drawn once the state is shared.
COMMANDS = {"state share": 2, "state revert": 1, "state remove": 0.5, "state history": 0.5}
EVENTS = {"another machine": 6, "store damaged": 1, "store rolled back": 1, "store away": 1}
# The store takes the place of copies.
INSTEAD = {"state import": "another machine", "state take-over": "another machine"}


def with_sharing(actions, variant, seed, action):
    """Half of the clusters on hosts without a second copy of their state are shared at some moment.
    `action` draws one by name."""
    chance = random.Random(f"sharing {seed}")
    is_possible = not variant.in_pods and variant.origin != "external"
    if not is_possible or any(each.outdated for each in actions) or chance.random() > 1 / 2:
        return actions
    adopted = max((place + 1 for place, x in enumerate(actions) if x.name == "adopt"), default=0)
    first = chance.choice((adopted, adopted, chance.randrange(adopted, len(actions))))
    drawn, weights = [*actions[:first], action("state share", chance)], COMMANDS | EVENTS
    for each in actions[first:]:
        drawn.append(action(INSTEAD[each.name], chance) if each.name in INSTEAD else each)
        if chance.random() < 0.6:
            drawn.append(action(chance.choices(list(weights), list(weights.values()))[0], chance))
    return drawn


def begun(state):
    """The restore that has stopped the cluster, as far as the state can be read."""
    with suppress(StateUnavailable):
        return restores.begun(state)


def starting(state):
    """The restore that is recorded as started, and has not finished."""
    with suppress(StateUnavailable):
        restore = restores.unfinished(state)
        return restore if restore and restore.started else None


def rotation(state):
    with suppress(StateUnavailable):
        return state.rotation()


def store_of(site):
    return site.home / "team"


def is_shared(site):
    return "signed-by" in site.file.read_text().partition("state:")[2]


def arguments_of(user, command, pick):
    site = user.site
    if command == "state share":
        edit_keys(user, pick)
        if (site.home / "team-away").exists():  # the mount will hide what this writes
            user.notes.add("store changed")
        return ""
    if not is_shared(site):
        return None
    return "last-backup.json" if command == "state remove" else ""


def edit_keys(user, pick):
    """The first time, this adds the section. Later it adds or removes the key of a colleague."""
    site, key = user.site, user.site.home / "team.key"
    if not key.exists():
        key.write_text(new_identity())
    site.export_key(key)
    keys = [public_key_of(key.read_text()), *[public_key_of(new_identity())] * (pick % 2)]
    with site.editing() as document:
        section = {"store": str(store_of(site)), "encrypt-to": keys}
        document["state"] = document.get("state", {}) | section
    user.say(f"writes {len(keys)} keys into state.encrypt-to")


def happen(user, name, pick):
    site, store = user.site, store_of(user.site)
    present = store / "prod.state/state.age"
    if not is_shared(site) or not present.exists():
        return
    kept = sorted(store.glob("prod.state/versions/*.age"))
    match name:
        case "another machine" if "store changed" not in user.notes:
            user.say("goes on with a fresh clone on another machine")
            another_machine(site)
        case "store damaged":
            user.say("the state in the store is damaged")
            present.write_bytes(present.read_bytes()[: -1 - pick])
            user.notes.add("store changed")  # only this machine may have the newest version now
        case "store rolled back" if kept:
            user.say("the store has an earlier version of the state again")
            shutil.copy(kept[pick % len(kept)], present)
            user.notes.add("store changed")
        case "store away" if not (site.home / "team-away").exists():
            user.say("the store is not mounted")
            store.rename(site.home / "team-away")


def another_machine(site):
    site.lose_local_state()


def end_faults(user):
    if (away := user.site.home / "team-away").exists():
        user.say("the store is mounted again")
        shutil.rmtree(store_of(user.site), ignore_errors=True)
        away.rename(store_of(user.site))
