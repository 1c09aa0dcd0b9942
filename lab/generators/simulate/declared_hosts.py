"""Remembers which hosts the user has called gone for good, and judges that nobody asks again."""

from etcdpilot.model.next_step import RESTORES
from lab.generators.simulate.consent import values_of

ASKS = "gone for good"
# After these, the state may be one from before the user has said it.
OLDER_STATES = ("state import", "state take-over", "state revert", "destroy")


def forget_returned(user):
    """Call this before each command. Until one has seen such a host, its record may stay."""
    machines = user.world.machines
    user.declared = {name: host for name, host in user.declared.items() if not machines[host].is_on}


def still_declared(user):
    """Name the members that need no `--lost`, because an earlier restore has left them out."""
    forget_returned(user)
    if user.second or "state lost" in user.notes:
        return set()
    return {
        each["name"] for each in user.members if user.declared.get(each["name"]) == each["host"]
    }


def note_named(user, words):
    """Remember the hosts of the members that a command calls lost. It may record any of them."""
    if named := values_of("--lost", words):
        user.called_lost |= {each["host"] for each in user.members if each["name"] in named}


def may_end_record(user, name):
    """Tell whether this command, which only looks, may write that such a host is back."""
    is_back = any(user.world.machines[host].is_on for host in user.called_lost)
    return name in ("doctor", "status") and is_back


def note_command(user, name, words, result):
    """Remember the hosts that a restore or a recovery has left out, and those that came back."""
    if name in OLDER_STATES:
        user.declared = {}
    if name in RESTORES and result.code == 0 and result.events("done"):
        named, leader = values_of("--lost", words), user.world.leader
        listed = {each.name for each in leader.store.members.values()} if leader else named
        left_out = (each for each in user.members if each["name"] in set(named) - set(listed))
        user.declared |= {each["name"]: each["host"] for each in left_out}
    elif result.events("planned") and user.site.variant.in_pods:
        user.declared = {}  # a new pod may have taken the name, on any node
    forget_returned(user)


def asked_again(name, result, declared):
    """Return a member about whose host this command has asked, although the user has told it."""
    if name not in (*RESTORES, "repair") or result.code != 3:
        return ""
    error = result.error
    if ASKS not in error.get("what", "") and error.get("code") != "I18":
        return ""
    return next((each for each in sorted(declared) if f" {each} " in f" {error['what']}"), "")
