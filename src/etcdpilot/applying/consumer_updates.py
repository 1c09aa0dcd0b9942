"""Updates a program that uses the cluster: writes its files, lets it read them, and waits until it
works."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from copy import replace

from etcdpilot.applying.certificate_issuing import files_of
from etcdpilot.applying.consumer_checks import lasting_failure, until_it_works
from etcdpilot.applying.context import StepContext
from etcdpilot.applying.failover import pause
from etcdpilot.hosts.consumer_host import ConsumerHost, open_consumer
from etcdpilot.hosts.foreign.static_pods import read_config, write_config
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, HostFailed, LockLost, SpecError, StalePlanError
from etcdpilot.model.spec.consumers import (
    RELOAD_NEEDED,
    RESTART_NEEDED,
    ConsumerObservation,
    ConsumerSpec,
)
from etcdpilot.model.spec.host_files import FileToWrite, LeafCertificate, LeafKey
from etcdpilot.model.state.serials import KeyOwner
from etcdpilot.model.steps.consumer_steps import PauseFailover, UpdateConsumer, UpdateKubeadm
from etcdpilot.observing.installed.consumer_host_files import (
    look_at_files,
    look_at_secret,
    password_for,
    read_template,
)
from etcdpilot.rendering.consumer_commands import (
    check_after_update,
    reload_command,
    stopped_command,
)
from etcdpilot.rendering.consumer_connections import ConsumerAccess
from etcdpilot.rendering.consumer_files import (
    copy_of,
    is_of_user,
    known_authorities,
    new_record,
    password_user,
    trust_file,
)
from etcdpilot.rendering.consumer_settings import from_template, with_settings
from etcdpilot.rendering.consumer_trust import combined_text
from etcdpilot.rendering.patroni_commands import may_restart_command, restart_command
from etcdpilot.state.consumer_records import note_outcome
from etcdpilot.state.issued_certificates import forget_clients
from etcdpilot.state.records import ISSUED
from etcdpilot.state.rotation_authorities import all_authorities

PAUSED_SECONDS = 30.0  # Patroni looks for a pause every 10 s


@contextmanager
def leaving_on_failure(title: str, context: StepContext) -> Iterator[None]:
    """Record a consumer's failure for `apply` and `doctor`, and let the plan go on."""
    try:
        yield
    except LockLost:
        raise
    except EtcdpilotError as error:
        note_outcome(context.state, title, error.summary)
        context.problems.append(error.summary)


async def update(step: UpdateConsumer, context: StepContext, seconds: float | None = None) -> None:
    """Write a consumer's files, let it read them, and wait up to so many `seconds` until it works.

    That also ends what a restore has owed it.
    """
    await write_and_reload(step, context, seconds)
    note_outcome(context.state, step.consumer)


async def write_and_reload(
    step: UpdateConsumer, context: StepContext, seconds: float | None
) -> None:
    """The file `waiting` is there until the program works, so that an interrupted step is
    repeated."""
    consumer = context.consumer(step.consumer)
    # In a thread, because issuing RSA certificates can take a second.
    files = await asyncio.to_thread(
        files_of, KeyOwner.of_consumer(consumer), step.files, context, {}
    )
    context.recorded = replace(context.recorded, key_hashes=context.state.read(ISSUED))
    if consumer.secret is not None:
        from etcdpilot.applying.client_secrets import update_secret

        access = access_in(step, consumer, await look_at_secret(consumer), context)
        await update_secret(consumer, files, access, context, seconds)
        return
    async with open_consumer(consumer) as host:
        observed = await look_at_files(consumer, host)
        files = [with_other_authorities(file, step, consumer, observed, context) for file in files]
        replaced = replaced_certificates(step, observed)
        settings = observed.text(consumer.file)
        access = access_in(step, consumer, observed, context)
        changed = tuple(changed_settings(access, consumer, settings))
        note = RESTART_NEEDED if step.restarts else RELOAD_NEEDED
        waiting = FileToWrite(consumer.waiting, 0o644, "", note.encode())
        new = (*files, *changed)
        of_user = (file.path for file in new if is_of_user(file.path, consumer, observed))
        await host.keep_copies({path: copy_of(path) for path in of_user})
        record = new_record(new, consumer, observed)
        await host.write([*([waiting] if step.reloads else []), record, *new])
        await give_key_to_reader(step, observed, host)
        forget_clients(context.state, replaced)
        if not step.reloads:
            return
        if not await host.why_not(stopped_command(consumer)):
            await host.remove(consumer.waiting)
            context.show_wait(f"{consumer.title} is stopped, and stays so")
            return
        settings = changed[0].data.decode(errors="surrogateescape") if changed else settings
        if step.restarts and consumer.pauses:
            await until_it_may_restart(consumer, host, settings, context)
        since = await host.clock()
        context.show_wait(f"{consumer.title} reads its new settings")
        if step.restarts:
            await host.do("restarting it", restart_command(consumer))
        else:
            await host.do("reloading it", reload_command(consumer, settings_changed=bool(changed)))
        check = check_after_update(consumer, settings, restarted=step.restarts)
        await until_it_works(consumer, host, f"export SINCE={since}\n{check}", context, seconds)
        await host.remove(consumer.waiting)


async def give_key_to_reader(
    step: UpdateConsumer, observed: ConsumerObservation, host: ConsumerHost
) -> None:
    """A file that is replaced keeps its owner, unless the plan has found that to be wrong."""
    for file in step.files:
        there = observed.file(file.path)
        is_for_reader = isinstance(file.content, LeafKey) and file.owner == observed.reader
        if observed.reader and is_for_reader and there and there.owner != file.owner:
            await host.give(file.path, file.owner)


async def until_it_may_restart(
    consumer: ConsumerSpec, host: ConsumerHost, settings: str, context: StepContext
) -> None:
    """HostFailed unless this Patroni is paused, or has no primary to lose. The step that pauses it
    may have been skipped, because it reaches etcd only with its new certificate."""
    check = may_restart_command(consumer, settings)
    if not await host.why_not(check):
        return
    await pause(PauseFailover((consumer.name,)), context)
    if why := await lasting_failure(consumer, host, check, PAUSED_SECONDS, context):
        raise HostFailed(
            consumer.title,
            f"{consumer.title} was not restarted, because that could cause a failover.",
            why=f"{why}\nIt has new settings, which it reads at its next start.",
            remedy=Remedy(
                "Run the same command again, which pauses it first. If it cannot be paused, stop Patroni "
                "on this host before, and start it afterwards. That stops PostgreSQL:",
                Command.shell("systemctl stop {}", consumer.unit),
            ),
        )


async def update_kubeadm(step: UpdateKubeadm, context: StepContext) -> None:
    """From the text that is there now. The first one is kept in a file."""
    from etcdpilot.rendering.kubeadm_etcd_section import with_external_etcd

    consumer = context.consumer(step.consumer)
    access = ConsumerAccess(step.urls, *step.paths)
    async with open_consumer(consumer) as host:
        if before := await read_config(host.runner):
            await write_config(host.runner, before, with_external_etcd(before.text, access))


def with_other_authorities(
    file: FileToWrite,
    step: UpdateConsumer,
    consumer: ConsumerSpec,
    observed: ConsumerObservation,
    context: StepContext,
) -> FileToWrite:
    """The combined file gets the CAs of others as they are now. Any other file of CAs must still
    be free of them: StalePlanError otherwise."""
    if file.path != step.paths[0]:
        return file
    # An earlier step of a rotation may have created an authority.
    recorded = replace(context.recorded, all_authorities=all_authorities(context.state))
    known = known_authorities(context.wanted, recorded)
    if file.path == consumer.combined:
        text = combined_text(consumer, observed, file.data.decode(), known)
        return replace(file, data=text.encode())
    if trust_file(file.path, consumer, observed, known) != file.path:
        raise StalePlanError(
            f"The CAs that {consumer.title} trusts have changed since the plan was made.",
            why=f"{file.path} was not replaced.",
            remedy="Run the same command again.",
        )
    return file


def replaced_certificates(step: UpdateConsumer, observed: ConsumerObservation) -> frozenset[str]:
    """Fingerprints of present certificates. One of them may come from `pki client`."""
    paths = (file.path for file in step.files if isinstance(file.content, LeafCertificate))
    return frozenset(facts.fingerprint for path in paths if (facts := observed.certificate(path)))


def access_in(
    step: UpdateConsumer,
    consumer: ConsumerSpec,
    observed: ConsumerObservation,
    context: StepContext,
) -> ConsumerAccess:
    """With the password of its user, which is not part of a plan."""
    user = password_user(consumer, context.wanted)
    access = replace(ConsumerAccess(step.urls, *step.paths), server_name=step.server_name)
    if user is None or not step.urls:  # without URLs, its settings are not written
        return access
    if (password := password_for(consumer, user, observed, context.state)) is None:
        raise SpecError(
            f"This machine does not have the password of {user.name}, which a consumer needs.",
            remedy=Remedy("To see how to get one:", Command("plan")),
        )
    return replace(access, user=user.name, password=password)


def changed_settings(
    access: ConsumerAccess, consumer: ConsumerSpec, before: str
) -> Iterator[FileToWrite]:
    """From the text that is there now: it may have been edited since the plan was made."""
    if not access.urls:
        return
    try:
        if consumer.template:
            after = from_template(consumer.template, read_template(consumer), access)
        else:
            after = with_settings(consumer.program, before, access)
    except (OSError, ValueError) as error:
        raise HostFailed(
            consumer.title,
            f"{consumer.file} of {consumer.title} could not be changed.",
            why=f"{error}.",
            remedy="Correct it, then run the same command again.",
        ) from error
    if after != before:
        data = after.encode(errors="surrogateescape")
        yield FileToWrite(consumer.file, 0o600 if access.password else 0o644, "", data)
