"""A second machine, with copies of the cluster file and the state from an earlier time.

Both machines use the same paths: the files of one are swapped for those of the other.
"""

import shutil
from dataclasses import dataclass

from lab.generators.simulate import folder
from lab.generators.simulate.user import Failure

# What is old on the second machine. In pods, the state is always shared.
FILE, STATE, BOTH = COPIES = ("file", "state", "both")
OUTDATED = "TOOL-005"
OF_ONE_CLONE = "applied-here.json"


@dataclass(frozen=True)
class Clone:
    """`facts`: those of the cluster when it was last used."""

    text: str
    state: dict
    facts: dict


def clone_of(user):
    site = user.site
    state = folder.copy_of(site.state) if site.state.exists() else {}
    return Clone(site.file.read_text(), state, facts_of(user.world))


def put_in_place(user, text, state):
    site = user.site
    site.file.write_text(text)
    shutil.rmtree(site.state, ignore_errors=True)
    if state:
        site.state.mkdir(mode=0o700, parents=True)
        folder.put_back(site.state, state)


def with_shared_records(own, records):
    """As after an import, or with a shared store."""
    shared = {path: each for path, each in records.items() if not path.endswith(OF_ONE_CLONE)}
    return shared | {path: each for path, each in own.items() if path.endswith(OF_ONE_CLONE)}


def facts_of(world):
    """What changes bring about, as the world itself has it. Empty without a quorum."""
    if (leader := world.leader) is None:
        return {}
    store = leader.store
    facts = {"the cluster ID": leader.data.cluster_id, "authentication": store.has_auth}
    facts["the members"] = sorted(each.peer_urls for each in store.members.values())
    facts |= {f"the password of {name}": each[0] for name, each in store.users.items()}
    for process in (each for each in world.processes if each.leader is leader):
        name, options = process.options["name"], process.options
        facts[f"the release of {name}"] = process.version
        for option in ("max-txn-ops", "data-dir"):
            facts[f"{option} of {name}"] = options.get(option)
        facts[f"the CAs of {name}"] = process.machine.read(options.get("trusted-ca-file", ""))
    return facts


def generations_of(user):
    """Changes whenever a machine makes itself the newest one."""
    if user.site.variant.in_pods:
        secret = user.world.kubernetes.objects.get("Secret", "prod-state") or {"data": {}}
        return [secret["data"].get("generation.json")]
    files = (each.files.items() for each in user.world.machines.values())
    return [file.content for each in files for path, file in each if path.endswith(".generation")]


def refusals_as_outdated(result):
    """List those of the command, or of the tasks of `upkeep run`. Its `doctor` refuses nothing."""
    tasks = (each for each in result.documents.results if each.get("task") not in (None, "doctor"))
    troubles = (trouble for each in tasks for trouble in each["needs_person"])
    return [each for each in (result.error, *troubles) if each.get("code") == OUTDATED]


def is_outdated(result):
    return bool(refusals_as_outdated(result))


def act_there(user, old, act, *, catches_up=False):
    """Calls `act` on the second machine, where `old` is outdated. It must take no change back.
    Afterwards, the user works on the machine that has made the last change."""
    old = FILE if user.site.variant.in_pods else old
    first, second, seen = clone_of(user), user.second, len(user.results)
    text = first.text if old == STATE else second.text
    state = with_shared_records(second.state, first.state) if old == FILE else second.state
    user.say(f"goes to the second machine. What it has from an earlier time: {old}")
    put_in_place(user, text, state)
    generations = generations_of(user)
    act()
    if old != FILE or text != first.text:
        require_nothing_undone(second.facts, first.facts, facts_of(user.world))
    refused = [refusal for each in user.results[seen:] for refusal in refusals_as_outdated(each)]
    if refused and catches_up and first.state and catch_up(user, first, old, refused[-1]):
        user.second = first
    elif generations_of(user) != generations:
        user.say("stays on this machine")
        user.second = first
    else:
        user.say("goes back to the first machine")
        records = clone_of(user).state if old == FILE else first.state
        put_in_place(user, first.text, with_shared_records(first.state, records))


def require_nothing_undone(earlier, before, after):
    for name, value in earlier.items():
        if before.get(name, value) != value and name in after and after[name] == value:
            raise Failure(f"An outdated machine has taken back a change of {name}.")


def catch_up(user, first, old, refusal):
    """As the refusal says. False if the first machine is outdated, too."""
    second, export = clone_of(user), user.site.home / f"{user.world.number()}.state"
    put_in_place(user, first.text, first.state)
    is_newest = not is_outdated(user.type("plan"))
    is_newest = is_newest and user.type(f"state export {export}").code == 0
    put_in_place(user, first.text if is_newest else second.text, second.state)
    if not is_newest:
        return False
    user.say("pulls the cluster file")
    needs_state = any(each["argv"][1] == "state" for each in refusal["commands"])
    if needs_state and (done := user.type(f"state import {export}")).code:
        raise Failure(f"The advised import fails: {done.text.splitlines()[0]}")
    if is_outdated(user.type("plan")):
        raise Failure(f"With {old} outdated, the advice does not help to catch up.")
    return True
