"""`state share`: makes the store and the keys of the state match the cluster file."""

import hashlib
import json
from collections.abc import Callable, Iterator, Mapping
from copy import replace
from pathlib import Path

from etcdpilot.clusterfile.loaded import FilePlace
from etcdpilot.files.user_files import folder_of, read_text
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.reports.shared_state_results import ExposedSecret, SharedFrom, SharingPlan
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.shared_state_settings import KEYS_VARIABLE
from etcdpilot.model.spec.users import ROOT
from etcdpilot.observing.clock import SystemClock
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.export import exported_records
from etcdpilot.state.journal import ABOUT_STATE, appended, line_of
from etcdpilot.state.lock import this_process
from etcdpilot.state.records import (
    AUTHORITIES,
    BACKUP_KEY,
    BACKUP_SIGNING,
    IDENTITY,
    IMPORTED,
    JOURNAL,
    NEXT_AUTHORITIES,
    NOTES,
    OPERATOR_KEY,
    PASSWORDS,
    REQUESTS,
    ROOT_PASSWORDS,
)
from etcdpilot.state.shared_document import SharedDocument, records_in
from etcdpilot.state.shared_problems import PULL, StateFault
from etcdpilot.state.shared_store import RecordVault
from etcdpilot.state.shelf import require_conditional_writes
from etcdpilot.state.store import RecordDirectory, keep_elsewhere
from etcdpilot.state.upkeep_notes import ACCEPTED, HISTORY, NOTICES, PROPOSALS, TASKS
from etcdpilot.state.user_passwords import password_record
from etcdpilot.state.vault import BEGUN, Vault, VaultSight
from etcdpilot.workflows.change.edited_file import replace_text
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.shared_places import records_of

COMMAND = "state share"


def shared_records(chosen: Cluster) -> RecordVault:
    """SpecError if the cluster file names no store."""
    if chosen.wanted.pods is not None:
        raise SpecError(
            f"The state of {chosen.wanted.name} is in {chosen.places.whole}, not in a store.",
            why="Everybody with a kubeconfig has the same one.",
        )
    if chosen.wanted.state is None:
        raise SpecError(
            f"{chosen.file} names no state store.",
            remedy=Remedy(
                "Add this section, with the public keys of the team:\n"
                "    state: {store: s3://BUCKET/PREFIX, encrypt-to: [age1…, ssh-ed25519 …]}",
                "Then run:",
                Command("state share"),
            ),
        )
    return records_of(chosen.wanted, chosen.state)


def share(chosen: Cluster, agree: Callable[[SharingPlan], None]) -> SharingPlan:
    """`agree` returns if the user does. After an interruption, running it again continues."""
    store, text, now = shared_records(chosen), read_text(chosen.file), SystemClock().now()
    vault = store.vault
    require_own_key(vault)
    vault.shelf.prepare()
    with store.exclusive(this_process(COMMAND, now), now) as sight:
        source, before = source_of(sight, store)
        require_present_file(before, vault, chosen.file)
        after = with_wanted_keys(before, vault)
        older = outdated_versions(vault, before, after) if source is SharedFrom.STORE else []
        plan = SharingPlan(
            vault.shelf.url,
            source,
            records=len(records_in(before.contents)),
            keys=after.recipients,
            added=tuple(each for each in after.recipients if each not in before.recipients),
            removed=tuple(each for each in before.recipients if each not in after.recipients),
            older=len(older),
            edits_file=after.signer != vault.settings.signed_by,
            exposed=tuple(exposed_secrets(after, chosen.wanted)),
        )
        if plan.changes_nothing:
            store.folder.write(BEGUN, None)
            return plan
        agree(plan)
        if source is not SharedFrom.STORE:
            # The file first: a store that no cluster file trusts could not be used, nor replaced.
            require_conditional_writes(vault.shelf)
            store.folder.write(BEGUN, b"")
            write_signer(chosen.file, text, vault, after.signer)
        if plan.writes_state:
            store.replace_all(store.next_version(after, with_entry(store, after, summary(plan))))
        write_signer(chosen.file, text, vault, after.signer)
        store.folder.write(BEGUN, None)
        for each in older:
            vault.keep(each.with_keys_of(after))
    keep_elsewhere(chosen.state, store)
    return plan


def require_own_key(vault: Vault) -> None:
    if not vault.own_key(vault.settings.encrypt_to):
        raise Refused(
            f"No key in ${KEYS_VARIABLE} belongs to a public key in `state.encrypt-to`.",
            why="You could not read the state afterwards.",
            remedy="Add your public key. To remove it, let somebody who stays in the team run this.",
            code="TOOL-006",
        )


def require_present_file(before: SharedDocument, vault: Vault, path: Path) -> None:
    """One from before the removal of a key would add that key again."""
    is_older = vault.is_authentic(before) and before.signer != vault.settings.signed_by
    if is_older and set(vault.settings.encrypt_to) != set(before.recipients):
        raise Refused(
            f"{path} is from before a key was removed from the state.",
            why="Its `state.signed-by` is an earlier one, and its `state.encrypt-to` has other keys.",
            remedy=Remedy(
                f"{PULL} Otherwise write these keys into `state.encrypt-to`:",
                *(f"    - {each}" for each in before.recipients),
                THEN_AGAIN,
            ),
            code="TOOL-005",
        )


def source_of(sight: VaultSight, store: RecordVault) -> tuple[SharedFrom, SharedDocument]:
    """Only an empty store is filled from this machine."""
    vault, problem = store.vault, sight.problem
    if problem is None:
        assert sight.stored is not None
        return SharedFrom.STORE, sight.stored
    if problem.fault is StateFault.NO_SIGNER and sight.file is not None:
        known = (
            f"\nThe last copy on this machine has:\n    signed-by: {sight.copy.signer}"
            if sight.copy
            else ""
        )
        raise Refused(
            f"{vault.shelf.url} has a state already, but the cluster file has no `state.signed-by`.",
            why="Without that line, nothing shows that the state is that of your team.",
            remedy=f"{PULL} Otherwise get the line from whoever has shared the state.{known}",
            code="TOOL-006",
        )
    if problem.fault not in (StateFault.EMPTY, StateFault.NO_SIGNER):
        raise problem
    if sight.copy is not None:
        return SharedFrom.LAST_COPY, sight.copy
    contents = contents_of(store.folder)
    if sight.file is not None:  # a damaged first attempt, which may have set some records aside
        for aside in sorted(store.folder.root.glob("before-sharing-*"), reverse=True):
            contents = contents_of(RecordDirectory(aside)) | contents
    was_shared = vault.settings.signed_by and store.folder.read(BEGUN) is None
    if vault.local.path.exists() or (was_shared and not contents):
        raise Refused(
            f"There is no state in {vault.shelf.url}, and this machine has no copy that it can use.",
            remedy=Remedy(
                "Check `state.store` in the cluster file, or run this on the machine that made the last change.",
                "For a cluster that does not exist yet, delete `state.signed-by` and run this again.",
            ),
            code="TOOL-006",
        )
    source = SharedFrom.DIRECTORY if contents else SharedFrom.NOTHING
    identity = IDENTITY.value_of(contents.get(IDENTITY.name), store.folder.places)
    if identity is not None and identity.cluster != vault.cluster:
        raise SpecError(
            f"{store.folder.root} has the state of the cluster {identity.cluster}, not of {vault.cluster}.",
            remedy="Pass the right directory with --state DIR.",
        )
    return source, SharedDocument(vault.cluster, (), contents=contents)


def contents_of(folder: RecordDirectory) -> dict[str, bytes]:
    proposals = (f"{PROPOSALS}/{name}" for name in folder.names(PROPOSALS))
    notes = (*(each.name for each in (*NOTES, TASKS, NOTICES, HISTORY, ACCEPTED)), *proposals)
    found = {name: content for name in notes if (content := folder.read(name)) is not None}
    return found | exported_records(StateFolder(folder.root, folder))


def with_wanted_keys(before: SharedDocument, vault: Vault) -> SharedDocument:
    """Whoever had a removed key knows the signing key, so that is replaced."""
    wanted = tuple(dict.fromkeys(vault.settings.encrypt_to))
    has_removed = bool(set(before.recipients) - set(wanted))
    after = replace(before, recipients=wanted)
    if has_removed:
        after = replace(after, exposed=secret_digests(before.contents))
    return after.with_new_signer() if has_removed or not vault.is_authentic(before) else after


def outdated_versions(
    vault: Vault, before: SharedDocument, after: SharedDocument
) -> list[SharedDocument]:
    """The kept ones that have other keys than `after`."""
    vault.keep_if_missing(before)
    found = filter(None, map(vault.kept, before.versions))
    return [
        x for x in found if (set(x.recipients), x.signer) != (set(after.recipients), after.signer)
    ]


def write_signer(path: Path, text: str, vault: Vault, signer: str) -> None:
    if vault.settings.signed_by != signer:
        key = ("state", "signed-by")
        from etcdpilot.clusterfile.edit import set_value  # loads pydantic

        edited = set_value(text, key, signer, FilePlace(str(path), str(folder_of(path))))
        replace_text(path, text, edited)
        vault.settings = replace(vault.settings, signed_by=signer)


def summary(plan: SharingPlan) -> str:
    if plan.source is not SharedFrom.STORE:
        return f"Move the state to {plan.store}"
    changes = (*(f"add {x}" for x in plan.added), *(f"remove {x}" for x in plan.removed))
    return f"Encrypt the state again: {', '.join(changes)}"


def with_entry(store: RecordVault, document: SharedDocument, step: str) -> dict[str, bytes]:
    """Its contents, with a line in the journal."""
    line = line_of(SystemClock().now(), ABOUT_STATE, store.own_version.by, "done", step)
    return document.contents | {JOURNAL.name: appended(document.contents.get(JOURNAL.name), line)}


def secret_digests(contents: Mapping[str, bytes]) -> dict[str, str]:
    return {x: hashlib.sha256(each).hexdigest() for x, each in contents.items() if kind_of(x)}


def kind_of(name: str) -> str:
    """The record or the folder that stands for its kind of secret. Empty if it has none."""
    folder, is_key = name.rpartition("/")[0], name.endswith(".key")
    if name in (OPERATOR_KEY.name, BACKUP_KEY.name, BACKUP_SIGNING.name):
        return name
    if folder == PASSWORDS.folder and name != ROOT_PASSWORDS.name:
        return folder
    if is_key and folder in (AUTHORITIES.folder, NEXT_AUTHORITIES.folder):
        return AUTHORITIES.folder
    return IMPORTED.folder if is_key and folder in (IMPORTED.folder, REQUESTS.folder) else ""


def exposed_secrets(document: SharedDocument, wanted: ClusterSpec) -> Iterator[ExposedSecret]:
    """By their content, because a rotation moves the key of a new CA to another record."""
    known = set(document.exposed.values())
    by_kind: dict[str, list[str]] = {}
    for name, digest in sorted(secret_digests(document.contents).items()):
        if digest in known:
            by_kind.setdefault(kind_of(name), []).append(name)
    if AUTHORITIES.folder in by_kind:
        by_kind[AUTHORITIES.folder] += by_kind.pop(OPERATOR_KEY.name, [])
    for kind, names in by_kind.items():
        what, remedy = replacement_of(kind, names, wanted, document)
        yield ExposedSecret(what, tuple(names), remedy)


def replacement_of(
    kind: str, names: list[str], wanted: ClusterSpec, document: SharedDocument
) -> tuple[str, Remedy]:
    removal = Command("state remove {}", names)
    match kind:
        case AUTHORITIES.folder:
            return "The keys of the CAs", Remedy(Command("pki rotate-ca"))
        case PASSWORDS.folder:
            users = (x.name for x in (wanted.auth.users if wanted.auth else ()))
            known = [x for x in dict.fromkeys((ROOT, *users)) if password_record(x).name in names]
            others = [x for x in names if x not in {password_record(each).name for each in known}]
            return "The passwords", Remedy(
                Command("apply").option("--new-password", *known) if known else "",
                "These belong to no user of the cluster file. Change them in etcd if they are in use:"
                if others
                else "",
                Command("state remove {}", others) if others else "",
            )
        case BACKUP_KEY.name:
            return "The key that decrypts backups", Remedy(
                "The next backup makes a new one. Earlier backups then need a key of `backup.encrypt-to`.",
                removal,
            )
        case BACKUP_SIGNING.name:
            return "The key that signs backups", Remedy(
                "Replace it, and sign the backups again. Then edit `backup.signed-by` as printed.",
                removal,
                Command("backup sign {}", json.loads(document.contents[kind])["public"]),
            )
        case OPERATOR_KEY.name:
            return "The key of etcdpilot's client certificate", Remedy(
                "etcd accepts that certificate until it expires, or until its CA is replaced or revokes it."
            )
        case _:
            return "The keys of requested certificates", Remedy(
                "Request new certificates, and let your CA revoke the old ones.",
                Command("pki request"),
            )
