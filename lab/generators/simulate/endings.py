"""How a sequence may end without a healthy cluster."""

from collections.abc import Callable
from typing import NamedTuple

from etcdpilot.model.member_refs import plain_name, read_member
from lab.generators.simulate.documents import code_of, facts_of
from lab.generators.simulate.unapplied import ABSENT
from lab.generators.simulate.world.tls import parsed


class Ending(NamedTuple):
    """`applies` gets the user, and the `DeadEnd`."""

    code: str
    why: str
    applies: Callable


def reported(end, code):
    """List the facts of each problem with this code."""
    return [facts_of(each) for each in end.problems if code_of(each) == code]


def failed_setting(end):
    return facts_of(end.last).get("setting")


def needs_expired_member(user, end):
    """Tell whether a replaced member did not start, and runs with an expired peer certificate."""
    failed = map(read_member, facts_of(end.last).get("not_started", ()))
    replaced = {plain_name(each) for each in failed if plain_name(each) != each}
    return any(
        certificate.not_valid_after_utc.timestamp() < user.world.now
        for each in user.world.processes
        if each.options["name"] in replaced
        for certificate in parsed(each.party("peer-").certificate)
    )


def lost_hosts(user):
    return [each for each in user.members if not user.world.machines[each["host"]].is_reachable]


def is_everything_lost(user):
    """During a move, the cluster may still run on a host that its file no longer names.

    A member that is only written into the file has no host to lose.
    """
    drafted = [x for x in user.members if user.intended[f"the member {x['name']}"] == ABSENT]
    members = [each for each in user.members if each not in drafted] or user.members
    return all(each in lost_hosts(user) for each in members) and not user.world.leader


def is_only_pod_lost(user):
    """After a restore, its new volume may be on another node than its old pod."""
    pods = user.world.kubernetes.objects.all("Pod") if user.site.variant.in_pods else ()
    nodes = {each["spec"].get("nodeName") for each in pods} - {None}
    is_lost = bool(nodes) and not any(user.world.machines[each].is_on for each in nodes)
    return len(user.members) == 1 and is_lost


def has_outside_ca(user):
    """Tell whether etcdpilot lacks the key of the CA, as after an adoption without its host."""
    adopted = user.site.read().get("adopted") if user.site.variant.origin == "adopted" else None
    is_key_lost = adopted and ("ca-key" not in adopted or lost_hosts(user))
    return user.site.variant.has_outside_ca or bool(is_key_lost and user.site.variant.tls != "off")


def has_data_left(user):
    return any(any(each.data.values()) for each in user.world.machines.values() if each.is_on)


def has_members_data(user):
    """Tell whether a host that can be reached has writes in the data directory of its member."""
    copies = user.world.ledger.within_reach()
    return any(each.store.writes and not each.is_set_aside for each in copies)


def asks_for_key(user, problem):
    """Tell whether a lost site is to be restored, for which the advice needs the recovery key."""
    words = next((each["argv"] for each in problem["commands"] if each["argv"]), ())
    is_site_lost = bool(lost_hosts(user)) and not has_data_left(user)
    return is_site_lost and {"restore", "--decrypt-with", "FILE"} <= set(words)


# Only a person can answer these, and the output asks them.
QUESTIONS = (
    Ending(
        "all-hosts-gone",
        "Which machines shall the backup be restored on?",
        lambda user, _: is_everything_lost(user),
    ),
    Ending(
        "only-pod-on-lost-node",
        "Is the node gone for good? Then a second member must be written into the cluster file.",
        lambda user, end: is_only_pod_lost(user) and code_of(end.last) == "I18",
    ),
    Ending(
        "new-cluster-without-hosts",
        "The cluster was destroyed, and a host is gone. Where shall the next one run?",
        lambda user, end: lost_hosts(user) and reported(end, "TOOL-004"),
    ),
    Ending(
        "move-before-restart",
        "Shall the data of an adopted member move? Then the cluster file must be set back first.",
        lambda _, end: any("paths.data" in x.get("present", ()) for x in reported(end, "I7")),
    ),
    Ending(
        "incomplete-file",
        "Which cluster file contains all members that `destroy` shall stop?",
        lambda _, end: any("unlisted" in facts for facts in reported(end, "I2")),
    ),
    Ending(
        "adopted-and-destroyed",
        "The cluster that the file has adopted was destroyed. Shall it return, or a new one be built?",
        lambda user, end: user.world.promises.is_destroyed and failed_setting(end) == "adopted",
    ),
    Ending(
        "ca-key-of-adopted-cluster",
        "The state directory is lost, and the host with the CA key has left. Where is that key?",
        lambda user, end: "state lost" in user.notes and failed_setting(end) == "adopted.ca-key",
    ),
    Ending(
        "nothing-left",
        "No host has data, and the backups were lost with the state directory. Is there a copy?",
        lambda user, _: "state lost" in user.notes and not has_data_left(user),
    ),
    Ending(
        "no-data-and-no-backup",
        "No member has data, and without a cluster file no store is known. Is there a backup?",
        lambda user, end: (
            user.site.variant.is_over_ssh
            and reported(end, "REF-042")
            and not (has_members_data(user) or user.site.last_backup)
        ),
    ),
    Ending(
        "key-of-lost-site",
        "The state and all hosts with data are lost. Where is the key of the backups?",
        lambda user, end: any(asks_for_key(user, each) for each in end.problems),
    ),
    Ending(
        "certificate-of-replaced-member",
        "The quorum needs a replaced member whose given certificate has expired. Who signs another?",
        lambda user, end: user.site.variant.tls == "given" and needs_expired_member(user, end),
    ),
    Ending(
        "certificates-for-new-host",
        "The key of the CA was lost with a host. Who issues the certificates for its successor?",
        lambda user, end: (
            user.site.variant.origin == "adopted" and lost_hosts(user) and reported(end, "REF-025")
        ),
    ),
    Ending(
        "adopted-without-ca-key",
        "Who renews the certificates, or signs one for root?",
        lambda user, end: (
            (user.site.variant.origin, user.site.variant.tls) == ("adopted", "own")
            and "ca-key" not in user.site.read()["adopted"]
            and (reported(end, "TLS-001") or code_of(end.last) in ("REF-025", "REF-028"))
        ),
    ),
    Ending(
        "password-of-damaged-data",
        "Without TLS, recovered data is verified with the password of root. Where is it?",
        lambda user, end: (
            "password lost" in user.notes and not user.world.leader and reported(end, "REF-028")
        ),
    ),
    Ending(
        "password-of-backup",
        "The password of root was destroyed with the cluster. Which one has the backup?",
        lambda user, end: user.world.promises.is_destroyed and reported(end, "REF-028"),
    ),
    Ending(
        "newer-cluster-file",
        "Another machine has applied a change that cannot be taken back now. Where is its file?",
        lambda user, end: (
            code_of(end.last) == "TOOL-005"
            and any("--allow-revert" in x.words and x.error for x in user.results)
        ),
    ),
    Ending(
        "backups-or-auth",
        "Shall the members get a certificate of root, or stop taking backups?",
        lambda _, end: reported(end, "REF-032"),
    ),
    Ending(
        "external-without-quorum",
        "Only the owner of the hosts can start or rebuild an external cluster.",
        lambda user, _: user.site.variant.is_only_api and not user.world.leader,
    ),
)

# Dead ends that are known defects. Whoever repairs one deletes it here.
EXCLUSIONS = ()
