"""Decides what programs that use the cluster need after a change, and when they get it.

They are updated one at a time, each only when the one before works again.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import FileChange, PlanningInput, Refusal
from etcdpilot.model.spec.consumers import ConsumerObservation, ConsumerSpec, Program
from etcdpilot.model.spec.files import AuthorityBundle, FileSpec
from etcdpilot.model.steps.consumer_steps import UpdateConsumer
from etcdpilot.model.steps.member_steps import PromoteLearner, RemoveMember
from etcdpilot.model.steps.steps import RestartMember, Step
from etcdpilot.planning.checks.files import differing
from etcdpilot.planning.converge.encryption import PeerScheme, needs_tls_migration, peer_schemes
from etcdpilot.rendering.consumer_copies import copy_of, is_of_user
from etcdpilot.rendering.consumer_files import (
    access_of,
    combined_file,
    consumer_files,
    default_paths,
    named_paths,
)
from etcdpilot.rendering.consumer_settings import (
    from_template,
    means_the_same,
    read_settings,
    with_settings,
)
from etcdpilot.rendering.consumers import ConsumerAccess


def reachable(inputs: PlanningInput) -> Iterator[tuple[ConsumerSpec, ConsumerObservation]]:
    observed = dict(inputs.observed.consumers)
    for consumer in inputs.wanted.consumers:
        found = observed.get(consumer.title)
        if isinstance(found, Known):
            yield consumer, found.value


def with_consumers(inputs: PlanningInput, steps: Sequence[Step]) -> tuple[Step, ...]:
    """The steps, and where it is safe among them those for the programs.

    New members are given to them once they vote: a learner rejects requests. Programs have the new
    list before the last member leaves that is in the old one.
    """
    updates = tuple(updates_due(inputs))
    if not updates:
        return tuple(steps)
    joined = [at + 1 for at, step in enumerate(steps) if isinstance(step, PromoteLearner)]
    lost = [at for at, step in enumerate(steps) if isinstance(step, RemoveMember)]
    lost += address_changes(inputs, steps)
    alone = len(inputs.observed.membership.voters) < 2  # nothing else answers during its restart
    place = len(steps) if alone else max((*joined, *lost), default=len(steps))
    return (*steps[:place], *updates, *steps[place:])


def address_changes(inputs: PlanningInput, steps: Sequence[Step]) -> list[int]:
    """The places of the restarts with which members change their client URLs."""
    restarts = [
        (step.member, at) for at, step in enumerate(steps) if isinstance(step, RestartMember)
    ]
    if inputs.wanted.encrypted or not needs_tls_migration(inputs):
        moving = {member.name for member in inputs.wanted.before}
        return [at for name, at in restarts if name in moving]
    # On the way to http, members restart twice, and use http from the first time on.
    first = dict(reversed(restarts))
    secure = [name for name, how in peer_schemes(inputs).items() if how is PeerScheme.HTTPS]
    return [first[name] for name in secure if name in first] or [at for _, at in restarts[:1]]


def updates_due(inputs: PlanningInput) -> Iterator[UpdateConsumer]:
    for consumer, observed in reachable(inputs):
        access = access_of(consumer, observed, inputs.wanted, inputs.recorded)
        files = files_due(consumer, observed, access, inputs)
        settings = text_of_settings(consumer, observed)
        changes = settings is not None and settings_differ(consumer, observed, access)
        waits = observed.file(consumer.waiting) is not None
        if not (files or changes or waits):
            continue
        if changes:
            because = reason_of(consumer, observed, access)
        elif files:
            because = "its certificate or the authorities that it trusts change"
        else:
            because = "it has not read its new settings yet"
        yield UpdateConsumer(
            consumer.title,
            files,
            access.urls if changes else (),
            access.paths,
            reloads=settings is not None or not consumer.file,
            because=because,
        )


def files_due(
    consumer: ConsumerSpec,
    observed: ConsumerObservation,
    access: ConsumerAccess,
    inputs: PlanningInput,
) -> tuple[FileSpec, ...]:
    """Files that are missing or differ. Existing ones keep their owner and mode."""
    files = tuple(
        with_present_attributes(file, observed)
        for file in consumer_files(consumer, access, inputs.wanted)
        if not belongs_to_member(file, consumer, inputs)
    )
    due = differing(files, observed, inputs.recorded, inputs.now)
    there = observed.file(consumer.combined)
    if there is not None and there.text == combined_file(
        consumer, observed, inputs.wanted, inputs.recorded
    ):
        return tuple(file for file in due if file.path != consumer.combined)
    return tuple(file for file in files if file in due or file.path == consumer.combined)


def with_present_attributes(file: FileSpec, observed: ConsumerObservation) -> FileSpec:
    there = observed.file(file.path)
    if there is None:
        return file
    is_open = not file.mode & 0o007 and there.mode & 0o007
    return replace(file, owner=there.owner, mode=file.mode if is_open else there.mode)


def belongs_to_member(file: FileSpec, consumer: ConsumerSpec, inputs: PlanningInput) -> bool:
    """Whether a member on the same host has this file: it is written there already."""
    return any(
        consumer.host in (member.host, *member.addresses)
        and any(file.path == other.path for other in inputs.files[member.name])
        for member in inputs.wanted.members
    )


def text_of_settings(consumer: ConsumerSpec, observed: ConsumerObservation) -> str | None:
    """None if the program has no settings on its host yet. A template creates them."""
    there = observed.file(consumer.file) if consumer.file else None
    if there is None:
        return "" if consumer.template else None
    return there.text


def settings_differ(
    consumer: ConsumerSpec, observed: ConsumerObservation, access: ConsumerAccess
) -> bool:
    """False also if they cannot be changed, which is a warning."""
    text = text_of_settings(consumer, observed)
    if text is None:
        return False
    try:
        return new_settings(consumer, observed.template, text, access) != text
    except ValueError:
        return False


def new_settings(consumer: ConsumerSpec, template: str, text: str, access: ConsumerAccess) -> str:
    """ValueError if they cannot be written."""
    if consumer.template:
        return from_template(consumer.template, template, access)
    return with_settings(consumer.program, text, access)


def reason_of(consumer: ConsumerSpec, observed: ConsumerObservation, access: ConsumerAccess) -> str:
    there = read_settings(consumer.program, text_of_settings(consumer, observed) or "")
    if there is not None and means_the_same(there, replace(access, urls=there.urls)):
        return "the client URLs of the cluster differ from those in its settings"
    return "its settings do not match the cluster"


# What a rotation of the authorities needs


def updates_of_phase(
    inputs: PlanningInput, *, leaves: bool, because: str
) -> Iterator[UpdateConsumer]:
    """For every program its new certificate, or the authorities that it must trust now."""
    for consumer, observed in reachable(inputs):
        access = access_of(consumer, observed, inputs.wanted, inputs.recorded)
        files = tuple(
            with_present_attributes(file, observed)
            for file in consumer_files(consumer, access, inputs.wanted)
            if isinstance(file.content, AuthorityBundle) is not leaves
            and not belongs_to_member(file, consumer, inputs)
        )
        reloads = text_of_settings(consumer, observed) is not None or not consumer.file
        yield UpdateConsumer(consumer.title, files, (), access.paths, reloads, because)


def unreachable_consumers(inputs: PlanningInput) -> Iterator[Refusal]:
    """A program that cannot be updated would be locked out at the end of a rotation."""
    for title, found in inputs.observed.consumers:
        if isinstance(found, Unknown):
            yield Refusal(
                f"{title} cannot be updated, so the certificate authorities are not replaced now.",
                f"{found.why}\nAt the end of the rotation, members would reject it.",
                found.remedy
                or "Start its host. If the program is no longer used, remove it from `consumers` in the cluster file.",
                "I28",
            )


def stranded_consumers(inputs: PlanningInput) -> Iterator[Refusal]:
    """A program would be locked out if it goes on reading a file of CAs that is not updated."""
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
                f"{consumer.title} must first use {access.ca}, so the certificate authorities are not replaced now.",
                "It would lose its access to the cluster.",
                Remedy(
                    warning,
                    "Update the program, and do what the warnings of this command say:",
                    Command("apply"),
                ),
                "I28",
            )


# What the user should know


def consumer_warnings(inputs: PlanningInput) -> Iterator[Advice]:
    for title, found in inputs.observed.consumers:
        if isinstance(found, Unknown):
            yield (
                f"{title} keeps its present settings: {found.why} Run "
                + Command("apply")
                + " again when it can be reached."
            )
    for consumer, observed in reachable(inputs):
        yield from settings_warnings(consumer, observed, inputs)


def settings_warnings(
    consumer: ConsumerSpec, observed: ConsumerObservation, inputs: PlanningInput
) -> Iterator[Advice]:
    access = access_of(consumer, observed, inputs.wanted, inputs.recorded)
    text = text_of_settings(consumer, observed)
    usual = default_paths(consumer)[0]
    if text is None and access.ca == consumer.combined and observed.file(usual):
        yield (
            f"{usual} of {consumer.title} is not updated, because it is a link or has CAs of others. "
            f"The program must read the CAs of the cluster from {access.ca}."
        )
    if text is None:
        if consumer.file:
            yield f"{consumer.title} has no {consumer.file} yet. Its settings: " + Command(
                "env --for {}", consumer.program.value
            )
        return
    try:
        changed = new_settings(consumer, observed.template, text, access) != text
    except ValueError as error:
        yield f"{consumer.file} of {consumer.title} cannot be changed: {error}."
        return
    if changed and needs_restart(consumer, observed, access):
        yield (
            f"{consumer.title} uses the new paths of its certificates only after a restart. To restart it "
            "without stopping PostgreSQL: "
            + Command.shell("patronictl pause --wait")
            + ", then "
            + Command.shell("systemctl restart patroni")
            + ", then "
            + Command.shell("patronictl resume")
        )


def needs_restart(
    consumer: ConsumerSpec, observed: ConsumerObservation, access: ConsumerAccess
) -> bool:
    """Patroni does not read new paths when it is reloaded."""
    moves = named_paths(consumer, observed.files) != access.paths and bool(access.ca)
    return consumer.program is Program.PATRONI and moves and not consumer.reload


def consumer_changes(steps: Sequence[Step], inputs: PlanningInput) -> Iterator[FileChange]:
    """The files that are written, without their contents: settings may contain secrets."""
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
                what = (
                    f"endpoints {','.join(step.urls)}{copy_note(consumer.file, consumer, observed)}"
                )
                yield FileChange(step.consumer, consumer.file, what)


def copy_note(path: str, consumer: ConsumerSpec, observed: ConsumerObservation) -> str:
    return f"; a copy stays in {copy_of(path)}" if is_of_user(path, consumer, observed) else ""
