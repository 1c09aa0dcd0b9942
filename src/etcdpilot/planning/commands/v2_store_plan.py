"""Plans the end of the v2 store, which etcd 3.6 does not have.

No key is deleted before the user has asked for it, and before its present value was found in v3 or
in an export. A backup with all v2 keys is taken first.
"""

from msgspec import Struct

from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.etcd.v2_api import V2Content
from etcdpilot.model.etcd.v2_summary import digest_of, summary
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.sentences import quoted
from etcdpilot.model.steps.release_steps import DropV2Store, SaveRaftSnapshots
from etcdpilot.model.steps.steps import SaveSnapshot
from etcdpilot.model.units import plural
from etcdpilot.planning.checks.general_checks import plan_of

EXPORT = "v2-keys.jsonl"
NAMED = 5  # keys in a message


class V2Terms(Struct, frozen=True):
    """`upgrade`: the user's command, without its options for the v2 store. `drop`: the user has
    asked to delete it. `export`: the path of an export of it."""

    upgrade: Command
    drop: bool = False
    export: str = ""


class V2Copies(Struct, frozen=True):
    """The v2 keys whose present value is `not_in_v3`, and those of them that are `nowhere`: not in
    the export either."""

    not_in_v3: tuple[str, ...] = ()
    nowhere: tuple[str, ...] = ()


def drop_plan(
    inputs: PlanningInput, content: V2Content | None, copies: V2Copies, terms: V2Terms
) -> Plan:
    """`content`: None if the API is off."""
    if content is None:
        return plan_of(inputs)
    if refusal := unread(content) or unmoved(inputs, content, copies.nowhere, terms):
        return plan_of(inputs, refusals=[refusal])
    if not summary(content):
        return plan_of(inputs)
    backup = SaveSnapshot(because="the v2 keys are deleted next")
    only_exported = (
        f"v3 does not have the value of {plural(len(copies.not_in_v3), 'v2 key')}: {some_of(copies.not_in_v3)}. "
        f"Afterwards it is only in {terms.export} and in the backups."
    )
    steps = (backup, DropV2Store(summary(content), digest_of(content)))
    return plan_of(inputs, steps, warnings=[only_exported] if copies.not_in_v3 else [])


def some_of(keys: tuple[str, ...]) -> str:
    return ", ".join(map(quoted, keys[:NAMED])) + (", …" if len(keys) > NAMED else "")


def unread(content: V2Content) -> Refusal | None:
    if not content.is_current:
        why = f"{content.member} has no quorum."
    elif not content.has_hidden:
        why = (
            f"The files of {content.member} cannot be read. Only they show keys that begin with _."
        )
    else:
        return None
    remedy = Remedy("Find the cause:", Command("doctor"), THEN_AGAIN)
    return Refusal("The v2 store cannot be read completely.", why, remedy, "I20")


def unmoved(
    inputs: PlanningInput, content: V2Content, uncopied: tuple[str, ...], terms: V2Terms
) -> Refusal | None:
    if summary(content) and not terms.drop:
        logins = " Users and roles are not copied to v3." if has_users(content) else ""
        return Refusal(
            f"The v2 store of {inputs.wanted.name} still has {summary(content)}. etcd 3.6 has no v2 API.",
            f"The members stay on etcd {inputs.wanted.version}, where these can be read and written.{logins}",
            how_to_move(terms),
            "I20",
        )
    if uncopied:
        places = f"neither in v3 nor in {terms.export}" if terms.export else "not in v3"
        return Refusal(
            f"The v2 store was not deleted: the present value of {plural(len(uncopied), 'key')} is {places}.",
            f"Not copied: {some_of(uncopied)}.",
            how_to_move(terms),
            "I20",
        )
    return None


def has_users(content: V2Content) -> bool:
    return content.logins is not None and bool(content.logins.users)


def how_to_move(terms: V2Terms) -> Remedy:
    """The export comes after the writers have stopped, so that it has the last values."""
    return Remedy(
        "Stop the clients that write v2 keys. Then copy the keys to v3:",
        Command("kv export --api v2 > {}", EXPORT),
        Command("kv import {} --only-missing --leases", EXPORT),
        "Change the clients to the v3 API, and start them. Then delete the v2 keys, and continue:",
        terms.upgrade.plus("--drop-v2 --v2-export {}", EXPORT),
    )


def forgetting_plan(inputs: PlanningInput, with_v2_entries: tuple[str, ...]) -> Plan:
    """The API is off by then, so no new entries follow the raft snapshots."""
    because = "etcd 3.6 cannot read log entries of the v2 API"
    return plan_of(inputs, [SaveRaftSnapshots(with_v2_entries, because)] if with_v2_entries else [])
