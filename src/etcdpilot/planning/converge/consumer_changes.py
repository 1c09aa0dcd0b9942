"""Decides what programs that use the cluster need after a change, and when they get it.

They are updated one at a time, each only when the one before works again.
"""

import difflib
from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import FileChange, PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.consumers import ConsumerObservation, ConsumerSpec, Program
from etcdpilot.model.spec.host_files import AuthorityBundle, FileSpec, LeafKey
from etcdpilot.model.steps.consumer_steps import UpdateConsumer
from etcdpilot.model.steps.member_steps import PromoteLearner, RemoveMember
from etcdpilot.model.steps.step_facts import has_step
from etcdpilot.model.steps.steps import RestartMember, Step
from etcdpilot.model.steps.user_steps import EnableAuthentication
from etcdpilot.planning.checks.file_differences import differing
from etcdpilot.planning.converge.consumer_needs import (
    access_for,
    awaits_restart,
    can_verify_now,
    denied_prefix,
    denied_refusal,
    needs_restart,
    needs_server_name,
    no_restart_refusal,
    no_server_name_refusal,
    restart_warning,
    settings_now,
)
from etcdpilot.planning.converge.encryption import PeerScheme, needs_tls_migration, peer_schemes
from etcdpilot.rendering.consumer_commands import checks_only_service
from etcdpilot.rendering.consumer_connections import ConsumerAccess, secret_differs
from etcdpilot.rendering.consumer_files import (
    access_of,
    combined_file,
    consumer_files,
    copy_of,
    default_paths,
    is_of_user,
    named_paths,
)
from etcdpilot.rendering.consumer_settings import (
    from_template,
    means_the_same,
    read_settings,
    with_settings,
)


def reachable(inputs: PlanningInput) -> Iterator[tuple[ConsumerSpec, ConsumerObservation]]:
    """Yield each consumer whose host has answered, with what was observed there."""
    observed = dict(inputs.observed.consumers)
    for consumer in inputs.wanted.consumers:
        observation = observed.get(consumer.title)
        if isinstance(observation, Known):
            yield consumer, observation.value


def with_consumers(inputs: PlanningInput, steps: Sequence[Step]) -> tuple[Step, ...]:
    """Insert the steps that update the consumers' settings at a safe place among the other steps.

    That is after the last promotion, because a learner rejects requests, and before the last
    removal or change of a client URL, unless a promotion follows it. Without any of these, or with
    only one voter, the updates come last.
    """
    updates = tuple(updates_due(inputs))
    if not updates:
        return tuple(steps)
    joined = [index + 1 for index, step in enumerate(steps) if isinstance(step, PromoteLearner)]
    lost = [index for index, step in enumerate(steps) if isinstance(step, RemoveMember)]
    lost += address_changes(inputs, steps)
    alone = len(inputs.observed.membership.voters) < 2  # nothing else answers during its restart
    place = len(steps) if alone else max((*joined, *lost), default=len(steps))
    return (*steps[:place], *updates, *steps[place:])


def address_changes(inputs: PlanningInput, steps: Sequence[Step]) -> list[int]:
    """Return the indexes of the restarts with which members change their client URLs."""
    restarts = [
        (step.member, index) for index, step in enumerate(steps) if isinstance(step, RestartMember)
    ]
    if inputs.wanted.encrypted or not needs_tls_migration(inputs):
        moving = {member.name for member in inputs.wanted.before}
        return [index for name, index in restarts if name in moving]
    # On the way to http, members restart twice, and use http from the first time on.
    first = dict(reversed(restarts))
    secure = [name for name, scheme in peer_schemes(inputs).items() if scheme is PeerScheme.HTTPS]
    return [first[name] for name in secure if name in first] or [index for _, index in restarts[:1]]


def without_settings(update: UpdateConsumer, inputs: PlanningInput) -> UpdateConsumer:
    """Strip the new endpoints from a consumer's update.

    The consumer then restarts only if an interrupted update still owes it a restart.
    """
    awaiting = {
        each.title for each, observed in reachable(inputs) if awaits_restart(each, observed)
    }
    return replace(update, urls=(), restarts=update.consumer in awaiting)


def updates_due(inputs: PlanningInput) -> Iterator[UpdateConsumer]:
    """Yield an update step for each consumer whose files or settings are out of date."""
    for consumer, observed in reachable(inputs):
        access = access_for(consumer, observed, inputs)
        files = files_due(consumer, observed, access, inputs)
        settings = text_of_settings(consumer, observed)
        changes = settings_differ(consumer, observed, access)
        changes = changes or secret_differs(consumer, observed, access)
        waits = observed.file(consumer.waiting) is not None
        is_left = inputs.recorded.consumer_restarts.is_left(consumer.title)
        if not (files or changes or waits or is_left):
            continue
        if consumer.secret is not None and not observed.files:
            because = "it has no Secret yet"
        elif changes:
            because = settings_change_reason(consumer, observed, access)
        elif any(is_unreadable(file, observed) for file in files):
            because = f"its user {observed.reader} cannot read its key"
        elif files:
            because = "its certificate or the CAs that it trusts change"
        elif is_left:
            because = "it is not known to work since the restore"
        else:
            because = "it has not read its new settings yet"
        needs_start = is_left or (changes and needs_restart(consumer, observed, access))
        restarts = consumer.may_restart and needs_start
        yield UpdateConsumer(
            consumer.title,
            files,
            access.urls if changes else (),
            access.paths,
            reloads=settings is not None or not consumer.file,
            because=because,
            restarts=restarts or awaits_restart(consumer, observed),
            server_name=access.server_name,
        )


def files_due(
    consumer: ConsumerSpec,
    observed: ConsumerObservation,
    access: ConsumerAccess,
    inputs: PlanningInput,
) -> tuple[FileSpec, ...]:
    """Return the consumer's certificate and key files that are missing, differ or expire soon.

    Existing ones keep their owner and mode. Files that a member on the same host writes are left
    out.
    """
    files = tuple(
        with_present_attributes(file, observed)
        for file in consumer_files(consumer, access, inputs.wanted)
        if not belongs_to_member(file, consumer, inputs)
    )
    due = differing(files, observed, inputs.recorded, inputs.now)
    combined = observed.file(consumer.combined)
    if combined is not None and combined.text == combined_file(
        consumer, observed, inputs.wanted, inputs.recorded
    ):
        return tuple(file for file in due if file.path != consumer.combined)
    return tuple(file for file in files if file in due or file.path == consumer.combined)


def with_present_attributes(file: FileSpec, observed: ConsumerObservation) -> FileSpec:
    """Give a wanted file the owner and mode that it has on the consumer's host now.

    A key that is new, or that the consumer's user cannot read, gets that user as its owner instead.
    A private file that is open to everybody gets its wanted mode back.
    """
    on_host = observed.file(file.path)
    if is_unreadable(file, observed) or (on_host is None and is_key_of_reader(file, observed)):
        return replace(file, owner=observed.reader)
    if on_host is None:
        return file
    is_open = not file.mode & 0o007 and on_host.mode & 0o007
    return replace(file, owner=on_host.owner, mode=file.mode if is_open else on_host.mode)


def is_key_of_reader(file: FileSpec, observed: ConsumerObservation) -> bool:
    """Tell whether this file is a private key, and the consumer's system user is known."""
    return bool(observed.reader) and isinstance(file.content, LeafKey)


def is_unreadable(file: FileSpec, observed: ConsumerObservation) -> bool:
    """Tell whether this is a key on the host that the consumer's system user cannot read.

    A key that its group may read is left as the user has arranged it.
    """
    on_host = observed.file(file.path)
    if on_host is None or not is_key_of_reader(file, observed):
        return False
    return observed.reader not in ("root", on_host.owner) and not on_host.mode & 0o040


def belongs_to_member(file: FileSpec, consumer: ConsumerSpec, inputs: PlanningInput) -> bool:
    """Tell whether a member on the consumer's host has the same file, and so writes it already."""
    return any(
        consumer.host in (member.host, *member.addresses)
        and any(file.path == other.path for other in inputs.files[member.name])
        for member in inputs.wanted.members
    )


def text_of_settings(consumer: ConsumerSpec, observed: ConsumerObservation) -> str | None:
    """Return the text of the consumer's settings file, or None if it has none yet.

    With a template, a missing file counts as empty, because the template creates it.
    """
    on_host = observed.file(consumer.file) if consumer.file else None
    if on_host is None:
        return "" if consumer.template else None
    return on_host.text


def settings_differ(
    consumer: ConsumerSpec, observed: ConsumerObservation, access: ConsumerAccess
) -> bool:
    """Tell whether the consumer's settings file must change for this access to the cluster.

    One that cannot be changed does not count, and gets a warning instead.
    """
    text = text_of_settings(consumer, observed)
    if text is None:
        return False
    try:
        return new_settings(consumer, observed.template, text, access) != text
    except ValueError:
        return False


def new_settings(consumer: ConsumerSpec, template: str, text: str, access: ConsumerAccess) -> str:
    """Return the consumer's settings text with this access written in, or raise ValueError."""
    if consumer.template:
        return from_template(consumer.template, template, access)
    return with_settings(consumer.program, text, access)


def settings_change_reason(
    consumer: ConsumerSpec, observed: ConsumerObservation, access: ConsumerAccess
) -> str:
    """Say why a consumer's settings change: only its URLs, or more."""
    present = read_settings(consumer.program, text_of_settings(consumer, observed) or "")
    if present is not None and means_the_same(present, replace(access, urls=present.urls)):
        return "the client URLs of the cluster differ from those in its settings"
    return "its settings do not match the cluster"


# What a rotation of the authorities needs


def updates_of_phase(
    inputs: PlanningInput, *, leaves: bool, because: str
) -> Iterator[UpdateConsumer]:
    """Yield each consumer's update for one phase of a CA rotation.

    With `leaves` it gets its new certificate, and otherwise the CAs that it must trust now.
    """
    for consumer, observed in reachable(inputs):
        access = access_of(consumer, observed, inputs.wanted, inputs.recorded)
        files = tuple(
            with_present_attributes(file, observed)
            for file in consumer_files(consumer, access, inputs.wanted)
            if isinstance(file.content, AuthorityBundle) is not leaves
            and not belongs_to_member(file, consumer, inputs)
        )
        reloads = text_of_settings(consumer, observed) is not None or not consumer.file
        restarts = awaits_restart(consumer, observed)
        yield UpdateConsumer(consumer.title, files, (), access.paths, reloads, because, restarts)


def unreachable_consumers(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a CA rotation while a consumer is unreachable: it would be locked out at the end."""
    for title, observation in inputs.observed.consumers:
        if isinstance(observation, Unknown):
            yield Refusal(
                f"{title} cannot be updated, so the CAs are not replaced now.",
                f"{observation.why}\nAt the end of the rotation, members would reject it.",
                observation.remedy
                or "Start its host. If the consumer is no longer used, remove it from `consumers` in the cluster file.",
                "I28",
            )


def stranded_consumers(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a CA rotation if a consumer would go on reading a CA file that is not updated."""
    for consumer, observed in reachable(inputs):
        access = access_of(consumer, observed, inputs.wanted, inputs.recorded)
        text = text_of_settings(consumer, observed)
        if text is None or (
            access.ca != consumer.combined
            and named_paths(consumer, observed.files)[:1] in ((), (access.ca,))
        ):
            continue
        for warning in settings_warnings(consumer, observed, inputs):
            yield Refusal(
                f"{consumer.title} must first use {access.ca}, so the CAs are not replaced now.",
                "It would lose its access to the cluster.",
                Remedy(
                    warning,
                    "Update the consumer, and do what the warnings of this command say:",
                    Command("apply"),
                ),
                "I28",
            )


# What would lock a program out


def consumer_refusals(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Refusal]:
    """Refuse steps that would lock a consumer out of the cluster.

    What is wrong already does not count, because it must not block a repair.
    """
    moved = {step.consumer for step in steps if isinstance(step, UpdateConsumer) and step.urls}
    removes = has_step(steps, RemoveMember)
    enables = has_step(steps, EnableAuthentication)
    for consumer, observed in reachable(inputs):
        access = access_for(consumer, observed, inputs)
        if lacks_server_name(consumer, observed, inputs) and (
            consumer.title in moved or (steps and can_verify_now(consumer, observed, inputs))
        ):
            yield no_server_name_refusal(consumer, inputs)
        is_stuck = needs_restart(consumer, observed, access) and not consumer.may_restart
        knows_none = set(settings_now(consumer, observed).urls).isdisjoint(access.urls)
        if consumer.title in moved and removes and is_stuck and knows_none:
            yield no_restart_refusal(consumer)
        if enables and (prefix := denied_prefix(consumer, observed, inputs)):
            yield denied_refusal(consumer, prefix)


def lacks_server_name(
    consumer: ConsumerSpec, observed: ConsumerObservation, inputs: PlanningInput
) -> bool:
    """Tell whether the consumer needs a TLS server name, and the certificates share none."""
    is_needed = observed.file(consumer.file) and needs_server_name(consumer, observed, inputs)
    return bool(is_needed) and not access_for(consumer, observed, inputs).server_name


# What the user should know


def consumer_warnings(inputs: PlanningInput) -> Iterator[Advice]:
    """Warn of consumers that are unreachable, cannot be updated, or cannot use the cluster."""
    for title, observation in inputs.observed.consumers:
        if isinstance(observation, Unknown):
            yield (
                f"{title} keeps its present settings: {observation.why} Run "
                + Command("apply")
                + " again when it can be reached."
            )
    for consumer, observed in reachable(inputs):
        yield from settings_warnings(consumer, observed, inputs)
        if lacks_server_name(consumer, observed, inputs):
            yield as_warning(no_server_name_refusal(consumer, inputs))
        if prefix := denied_prefix(consumer, observed, inputs):
            yield as_warning(denied_refusal(consumer, prefix))
    yield from unchecked_warnings(inputs)


def as_warning(refusal: Refusal) -> Advice:
    """Word a refusal as a warning: what is wrong, and its remedy."""
    return f"{refusal.what} " + refusal.remedy


def unchecked_warnings(inputs: PlanningInput) -> Iterator[Advice]:
    """Warn once for each updated consumer of which only the service, not its access, is checked.

    Settings that get endpoints can be checked afterwards.
    """
    due = {step.consumer: step for step in updates_due(inputs) if step.reloads}
    names = (
        consumer.name
        for consumer, observed in reachable(inputs)
        if consumer.title in due
        and consumer.secret is None
        and (consumer.template or not due[consumer.title].urls)
        and checks_only_service(consumer, observed.text(consumer.file))
    )
    for name in dict.fromkeys(names):
        yield (
            f"etcdpilot checks only that the service of {name} runs, not that it reaches etcd. To check that, set "
            "`check` for it in the cluster file."
        )


def settings_warnings(
    consumer: ConsumerSpec, observed: ConsumerObservation, inputs: PlanningInput
) -> Iterator[Advice]:
    """Warn if a consumer's settings are missing, cannot be changed, or need a restart by hand."""
    access = access_of(consumer, observed, inputs.wanted, inputs.recorded)
    text = text_of_settings(consumer, observed)
    usual = default_paths(consumer)[0]
    if text is None and access.ca == consumer.combined and observed.file(usual):
        yield (
            f"{usual} of {consumer.title} is not updated, because it is a link or has CAs of others. "
            f"The consumer must read the CAs of the cluster from {access.ca}."
        )
    if text is None:
        if consumer.file:
            yield missing_settings_warning(consumer)
        return
    try:
        changed = new_settings(consumer, observed.template, text, access) != text
    except ValueError as error:
        yield f"{consumer.file} of {consumer.title} cannot be changed: {error}."
        return
    if changed and needs_restart(consumer, observed, access) and not consumer.may_restart:
        yield restart_warning(consumer)


def missing_settings_warning(consumer: ConsumerSpec) -> Advice:
    """Say how a consumer without a settings file gets its part about etcd."""
    what = f"{consumer.title} has no {consumer.file} yet."
    if consumer.program is Program.PATRONI:
        return f"{what} Write it without a section for etcd, which this adds: " + Command("apply")
    return f"{what} Its settings: " + Command("env --for {}", consumer.program.value)


def consumer_changes(steps: Sequence[Step], inputs: PlanningInput) -> Iterator[FileChange]:
    """List the consumers' files that the steps write, with a diff of their settings for etcd."""
    consumers = {consumer.title: (consumer, observed) for consumer, observed in reachable(inputs)}
    for step in steps:
        if isinstance(step, UpdateConsumer) and step.consumer in consumers:
            consumer, observed = consumers[step.consumer]
            for file in step.files:
                what = "new" if observed.file(file.path) is None else "replaced"
                yield FileChange(
                    step.consumer, file.path, what + copy_note(file.path, consumer, observed)
                )
            if step.urls:
                yield settings_change(consumer, observed, access_for(consumer, observed, inputs))


def settings_change(
    consumer: ConsumerSpec, observed: ConsumerObservation, access: ConsumerAccess
) -> FileChange:
    """Compare a consumer's settings for etcd with the new ones.

    The diff is made of parsed values, because the lines of its file may have other secrets.
    """
    path = consumer.file or consumer.certificates
    present = settings_now(consumer, observed)
    before, after = settings_shown(present), settings_shown(access, present)
    changed = [name for name, value in after.items() if before.get(name) != value]
    what = listed(tuple(changed) or ("settings",)) + copy_note(consumer.file, consumer, observed)
    old, new = ([f"{name}: {value}" for name, value in x.items()] for x in (before, before | after))
    lines = difflib.unified_diff(old, new, f"{path} (on the host)", f"{path} (new)", lineterm="")
    return FileChange(consumer.title, path, what, "\n".join(lines))


def settings_shown(access: ConsumerAccess, earlier: ConsumerAccess | None = None) -> dict[str, str]:
    """Return the settings that have a value, by name. Of a password, only a change is shown."""
    is_new = earlier is not None and earlier.password != access.password
    values = {
        "endpoints": ",".join(sorted(access.urls)),
        "CA": access.ca,
        "certificate": access.certificate,
        "key": access.key,
        "server name": access.server_name,
        "user": access.user,
        "password": access.password and ("(new, not shown)" if is_new else "(not shown)"),
    }
    return {name: value for name, value in values.items() if value}


def copy_note(path: str, consumer: ConsumerSpec, observed: ConsumerObservation) -> str:
    """Return the remark that a copy of the user's own file is kept, or an empty text."""
    return f"; a copy stays in {copy_of(path)}" if is_of_user(path, consumer, observed) else ""
