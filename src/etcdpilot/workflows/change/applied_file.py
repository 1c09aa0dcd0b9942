"""Takes the pending edits out of a cluster file, and keeps a copy of the applied one."""

from collections.abc import Collection
from contextlib import suppress
from copy import replace
from pathlib import Path

from etcdpilot.applying.ca_signer import is_signing
from etcdpilot.clusterfile.written_settings import HIDDEN, settings_of, with_sections, with_settings
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec, FileText
from etcdpilot.model.state.generations import OTHER_RETENTION, AppliedFile, SettingChange, Settings
from etcdpilot.model.state.retention_settings import Retention, with_retention_of
from etcdpilot.planning.checks.outdated import after_applying, differences, in_force
from etcdpilot.planning.repair.goal import distrusted, with_values, without_pending_edits
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.generation_records import keep_file, kept_file
from etcdpilot.state.records import GENERATION
from etcdpilot.workflows.change.applied_retention import (
    agreed_settings,
    note_retention,
    recorded_file,
)
from etcdpilot.workflows.context.cluster_file import interpret, read_file
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN

# They may have secrets, and are taken from the present file.
NOT_KEPT = ("upkeep", "backup", "state", "token", "bootstrap")
SIGNER = "tls.signer"


def keep_applied(state: StateFolder, applied: AppliedFile, text: str) -> None:
    """Save the applied cluster file in the state, without the sections that may have secrets.

    A copy that is saved already stays as it is.
    """
    if kept_file(state, applied) is None:
        keep_file(state, applied, with_sections(text, "{}", NOT_KEPT))


def keep_if_applied(wanted: ClusterSpec, state: StateFolder, applied: AppliedFile | None) -> None:
    """Save a cluster file without pending edits, because another machine may have applied it.

    Commands that only look must not call this.
    """
    if wanted.file is None or applied is None or IS_DRY_RUN.get():
        return
    if not pending_edits(wanted, applied):
        keep_applied(state, applied, wanted.file.text)


def apply_retention(state: LockedState, path: Path, keys: tuple[str, ...]) -> None:
    """Record these settings of the file's retention as applied, and no other edit.

    The hosts learn of it with the next change.
    """
    wanted, _ = read_file(path)
    assert wanted.file is not None
    generation, applied = state.read(GENERATION), recorded_file(wanted, state)
    written, agreed = settings_of(wanted.file.text), agreed_settings(state, applied)
    settings = written if agreed is None else with_retention_of(agreed, written, keys)
    if generation is None or applied is None:
        note_retention(state, Retention.parse(settings))
    elif settings != agreed:
        digest = applied.digest.removesuffix(OTHER_RETENTION) + OTHER_RETENTION
        updated = after_applying(applied, settings, digest, applied.made)
        state.write(GENERATION, replace(generation, file=updated))
        if text := kept_file(state, applied):
            keep_file(state, updated, text)


def pending_edits(wanted: ClusterSpec, applied: AppliedFile) -> tuple[SettingChange, ...]:
    """Return the edits of the cluster file that nobody has begun to apply.

    Those of how to reach hosts and stores count at once. So do all if the cluster was adopted
    again, because the file then says how it runs.
    """
    assert wanted.file is not None
    if wanted.file.digest == applied.digest:
        return ()
    present = settings_of(wanted.file.text)
    if any(each.key.startswith("adopted.") for each in differences(applied.settings, present)):
        return ()
    return differences(without_pending_edits(present, in_force(applied, present)), present)


def as_applied(
    wanted: ClusterSpec,
    state: StateFolder,
    applied: AppliedFile | None = None,
    taken: Collection[SettingChange] = (),
) -> ClusterSpec:
    """Return the cluster as its file was last `applied`, with only the `taken` pending edits.

    By default, the state says what was applied. The result is `wanted` itself if it has no such
    record, or if nothing else is pending. Raises Refused if the former settings cannot be used.
    """
    applied, file = applied or recorded_file(wanted, state), wanted.file
    if file is None or applied is None:
        return wanted
    edits = pending_edits(wanted, applied)
    pending = [each.key for each in edits if each not in taken]
    if not pending:
        return wanted
    present = settings_of(file.text)
    settings = without_pending_edits(present, in_force(applied, present))
    settings = with_values(settings, {each.key: each.after for each in taken})
    try:
        kept = kept_file(state, applied)
        if kept is not None and taken:  # the settings have only digests of hidden values
            kept = with_sections(kept, file.text, sections_with_secrets(taken))
        text = applied_text(file, settings, kept, wanted)
        if any(key.startswith(SIGNER) for key in pending):
            text = with_working_signer(text, file, state)
        return interpret(text, Path(file.path))[0]
    except SpecError as error:
        raise Refused(
            f"{file.name} has edits that are not applied, and its former settings cannot be used.",
            why=f"Edited: {', '.join(pending)}.",
            remedy=Remedy("Undo the edits, or apply them:", Command("apply")),
            code="REF-008",
        ) from error


def sections_with_secrets(edits: Collection[SettingChange]) -> set[str]:
    """Name the sections, such as `tls.signer`, in which these edits set a hidden value."""
    hidden = (edit.key for edit in edits if edit.after and edit.after.startswith(HIDDEN))
    return {".".join(key.partition("[")[0].split(".")[:2]) for key in hidden}


def applied_text(file: FileText, settings: Settings, kept: str | None, wanted: ClusterSpec) -> str:
    """Rebuild the text of the cluster file with the last applied `settings`.

    The `kept` copy of that file is the base, if there is one. Without it the settings may come from
    a host, so values that only the cluster file may give are not taken from them.
    """
    if kept is not None:
        return with_settings(with_sections(kept, file.text, NOT_KEPT), settings)
    if not wanted.abilities.needs_host:
        return with_settings(file.text, settings)
    present = settings_of(file.text)
    text = with_settings(file.text, with_values(settings, distrusted(settings, present)))
    if distrusted(settings_of(text), present):
        raise SpecError("The recorded settings have values that only the cluster file may give.")
    return text


def with_working_signer(text: str, file: FileText, state: StateFolder) -> str:
    """Put the present file's `tls.signer` into `text`, if it leads to the CAs that sign now."""
    with suppress(SpecError):
        other = with_sections(text, file.text, [SIGNER])
        if is_signing(interpret(other, Path(file.path))[0], state):
            return other
    return text
