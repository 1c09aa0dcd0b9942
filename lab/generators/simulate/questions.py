"""Tells whether an output leaves to the user only what a person alone knows or can do.

A code is never enough: the simulated world must confirm that the thing is really missing.
"""

from lab.generators.simulate import sharing
from lab.generators.simulate.documents import code_of, facts_of
from lab.generators.simulate.editing import restore_signer
from lab.generators.simulate.endings import (
    asks_for_key,
    has_members_data,
    has_outside_ca,
    is_everything_lost,
    lost_hosts,
)
from lab.generators.simulate.health import faults


def is_question(user, result):
    """Judge a refusal."""
    if "topic" in facts_of(result.error):
        return True
    match code_of(result.error):
        case "I18":  # Is this host lost too?
            if result.words[:2] == ("member", "start"):  # Does it still reboot?
                return bool(lost_hosts(user))
            return any(each["name"] not in result.words for each in lost_hosts(user))
        case "REF-003":  # Was this member left out of the cluster file on purpose?
            if "--allow-reduced-redundancy" in result.words:  # no repair waits for the answer
                return not any(faults(user))
            return result.words[0] == "apply" and "--allow-removal" not in result.words
        case "REF-043" | "CLU-001" | "CLU-002":  # Only the copies show a loss, or two histories.
            return result.words[0] == "recover"
        case "I29":  # A member has ended after a change. Was the change at fault?
            return any(each.code != 0 and each.events("planned") for each in user.results)
        case "TOOL-006":  # Which machine has an intact state?
            return result.words[:2] == ("state", "revert") and has_doubtful_state(user)
        case "REF-025" | "REF-026":  # Who signs the certificates?
            return has_outside_ca(user)
        case "REF-028":  # What is the password of root?
            return "password lost" in user.notes or has_run(user, "destroy")
    return False


def is_task_for_person(user, result):
    """Judge the task or the error at which `repair` has ended."""
    rules = [each["rule"] for each in result.documents.problems if "rule" in each]
    cause = rules[-1] if rules else ""
    advised = [each["argv"][1:3] for each in result.error["commands"] if each["argv"]]
    if advised[:2] == [["backup", "save"], ["state", "take-over"]]:  # the first is a precaution
        del advised[0]
    first = advised[0] if advised else [""]
    if (user.site.home / "team-away").exists():  # Mount the store.
        return True
    if any(each.is_hidden for each in user.world.machines.values()):  # Repair the network.
        return True
    if is_everything_lost(user):  # Start a machine.
        return True
    if asks_for_key(user, result.error):  # Where is the recovery key?
        return True
    if is_about_maintenance(user, result.error):  # Is it over?
        return True
    if lacks_input(user, result.error):
        return True
    if facts_of(result.error).get("no_data") is False:  # Start the node, or restore a backup.
        return user.site.variant.in_pods and any(
            x["name"] not in result.words for x in lost_hosts(user)
        )
    if cause == "BAK-001":  # The cluster is healthy. Is its data worth becoming `latest`?
        return not any(faults(user)) or lacks_only_stopped_members(user)
    if cause == "TLS-001" and has_outside_ca(user):  # Have the certificates signed.
        return True
    if cause == "TLS-022" or (cause, first) == ("TLS-001", ["pki", "client"]):  # Copy its files.
        has_client = any(each.words[:2] == ("pki", "client") for each in user.results)
        return has_client and (not any(faults(user)) or lacks_only_stopped_members(user))
    is_taken_back = "file taken back" in user.notes and user.counts["apply", "killed"]
    if cause == "TOOL-005" and first[0] == "plan" and is_taken_back:  # Is the older file meant?
        return True
    if first[0] == "state" or cause == "TOOL-005":  # Which state is right, and where is its key?
        return has_doubtful_state(user)
    if first[0] == "destroy" or cause == "TOOL-004":  # Shall there be a cluster at all?
        return has_run(user, "destroy") or "state lost" in user.notes
    if code_of(result.error) == "REF-042" and user.site.variant.is_over_ssh:  # Name a backup.
        return not has_members_data(user)
    if cause == "CLU-002" and user.site.variant.is_over_ssh:  # Which hosts replace the lost ones?
        return not any(faults(user)) and len(user.world.leader.store.members) < len(user.members)
    if user.site.variant.is_only_api:  # Start a member, or give access to its host.
        return bool({"there is no quorum", "a member is down"} & set(faults(user)))
    return False


def lacks_input(user, error):
    """Tell whether it asks for a signer, CA key, release or certificate that is missing."""
    facts = facts_of(error)
    if facts.get("setting") == "tls.signer":
        document = user.site.read()
        restore_signer(user, document, facts["ca"])
        return document != user.site.read()
    if facts.get("setting") == "adopted.ca-key":
        return "state lost" in user.notes and has_outside_ca(user)
    match next((each["argv"][1:] for each in error["commands"] if each["argv"]), []):
        case ["upgrade", release, *rest] if "DIR" in rest:
            machines = (user.world.machines[each["host"]] for each in user.members)
            is_gone = any(release not in each.releases.values() for each in machines)
            return is_gone and not user.site.read()["etcd"]["version"].startswith(release)
        case ["pki", "request", *rest] if user.site.variant.tls == "requested":
            # The host of `--new-host` is not in the cluster file yet.
            hosts = (word.partition("=")[2] for word in rest if "=" in word)
            return any(not user.world.machines[host].unit("etcd") for host in hosts)
    return False


def is_about_maintenance(user, error):
    """Tell whether the first advice is to start or replace a member that the user has stopped."""
    stopped = {each.words[2] for each in user.results if each.words[:2] == ("member", "stop")}
    first = next((each["argv"][1:] for each in error["commands"] if each["argv"]), [])
    return first[:2] in (["member", "start"], ["member", "replace"]) and first[2] in stopped


def lacks_only_stopped_members(user):
    """Tell whether all would be well with the members that the user keeps down for maintenance."""
    stopped = set()
    for result in user.results:
        if result.words[:2] == ("member", "stop") and result.code <= 0:  # done, or killed
            stopped.add(result.words[2])
        elif result.words[:2] == ("member", "start") and result.code == 0:
            stopped -= set(result.words)
    if set(faults(user)) != {"a member is down"}:
        return False
    leader = user.world.leader
    working = {each.id for each in user.world.processes if each.leader is leader}
    return all(x.id in working or x.name in stopped for x in leader.store.members.values())


def has_run(user, command):
    return any(name == command for name, _ in user.counts)


def has_doubtful_state(user):
    is_half_shared = "state" in user.site.read() and not sharing.is_shared(user.site)
    is_half_shared |= bool(user.counts["state share", "killed"])
    return is_half_shared or bool(user.second or {"state lost", "store changed"} & user.notes)
