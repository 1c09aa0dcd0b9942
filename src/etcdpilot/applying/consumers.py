"""Updates a program that uses the cluster: writes its files, lets it read them, and waits until it
works."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.applying.certificates import files_of
from etcdpilot.hosts.consumer_host import ConsumerHost, open_consumer
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import HostFailed, StalePlanError
from etcdpilot.model.spec.consumers import ConsumerObservation, ConsumerSpec
from etcdpilot.model.spec.files import FileToWrite, LeafCertificate
from etcdpilot.model.steps.consumer_steps import UpdateConsumer, UpdateKubeadm
from etcdpilot.observing.consumer_files import look_at_files, read_template
from etcdpilot.rendering.consumer_commands import check_command, reload_command, stopped_command
from etcdpilot.rendering.consumer_copies import copy_of, is_of_user, new_record
from etcdpilot.rendering.consumer_files import known_authorities, password_user, trust_file
from etcdpilot.rendering.consumer_settings import from_template, with_settings
from etcdpilot.rendering.consumer_trust import combined_text
from etcdpilot.rendering.consumers import ConsumerAccess
from etcdpilot.state.clients import forget_clients
from etcdpilot.state.records import ISSUED
from etcdpilot.state.rotation import all_authorities
from etcdpilot.state.users import provide_password

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext

WORKS_SECONDS = 180.0
AGAIN_SECONDS = 0.5
WAITING = b"etcdpilot has written new files, and the program has not read them yet.\n"


async def update(step: UpdateConsumer, context: StepContext) -> AsyncIterator[str]:
    """The file `waiting` is there until the program works, so that an interrupted step is
    repeated."""
    consumer = next(each for each in context.wanted.consumers if each.title == step.consumer)
    # In a thread, because issuing RSA certificates can take a second.
    files = await asyncio.to_thread(files_of, step.files, context, {})
    context.recorded = replace(context.recorded, key_hashes=context.state.read(ISSUED))
    async with open_consumer(consumer) as host:
        observed = await look_at_files(consumer, host)
        files = [with_other_authorities(file, step, consumer, observed, context) for file in files]
        replaced = replaced_certificates(step, observed)
        there = observed.file(consumer.file)
        settings = there.text if there else ""
        access = access_in(step, consumer, context)
        changed = tuple(changed_settings(access, consumer, settings))
        waiting = FileToWrite(consumer.waiting, 0o644, "", WAITING)
        new = (*files, *changed)
        of_user = (file.path for file in new if is_of_user(file.path, consumer, observed))
        await host.keep_copies({path: copy_of(path) for path in of_user})
        record = new_record(new, consumer, observed)
        await host.write([*([waiting] if step.reloads else []), record, *new])
        forget_clients(context.state, replaced)
        if not step.reloads:
            return
        if not await host.why_not(stopped_command(consumer)):
            await host.remove(consumer.waiting)
            return
        since = await host.clock()
        yield f"{consumer.title} reads its new settings"
        command = reload_command(consumer, settings_changed=bool(changed))
        await host.do("reloading it", command)
        check = f"export SINCE={since}\n{check_command(consumer, settings)}"
        async for why in until_it_works(consumer, host, check, context):
            yield why
        await host.remove(consumer.waiting)


async def update_kubeadm(step: UpdateKubeadm, context: StepContext) -> None:
    """From the text that is there now. The first one is kept in a file."""
    from etcdpilot.hosts.kubeadm_config import read_config, write_config
    from etcdpilot.rendering.kubeadm_config import with_external_etcd

    consumer = next(each for each in context.wanted.consumers if each.title == step.consumer)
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


async def read_settings_file(consumer: ConsumerSpec, host: ConsumerHost) -> str:
    """Empty if there is none."""
    if not consumer.file:
        return ""
    found = await host.look((consumer.file,), (consumer.file,))
    return found[0].text if found else ""


def access_in(step: UpdateConsumer, consumer: ConsumerSpec, context: StepContext) -> ConsumerAccess:
    """With the password of its user, which is not part of a plan."""
    user = password_user(consumer, context.wanted)
    if user is None:
        return ConsumerAccess(step.urls, *step.paths)
    password = provide_password(context.state, user)
    return ConsumerAccess(step.urls, *step.paths, user.name, password)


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


RESUME = (
    " Also run "
    + Command.shell("patronictl resume")
    + ", because its automatic failover may be paused."
)


async def until_it_works(
    consumer: ConsumerSpec, host: ConsumerHost, check: str, context: StepContext
) -> AsyncIterator[str]:
    """HostFailed if it takes too long. The next program is not touched then."""
    deadline = context.clock.monotonic() + WORKS_SECONDS
    while why := await host.why_not(check):
        if context.clock.monotonic() > deadline:
            raise HostFailed(
                consumer.title,
                f"{consumer.title} does not work after it was reloaded.",
                why=f"{why}\nOther programs and the cluster were not changed after that.",
                remedy="Read the log of the program, and correct the cause. Then run the same command again. It checks this "
                "program first.\nTo change the cluster before the program works, remove the program from `consumers` in the "
                "cluster file." + (RESUME if consumer.pauses else ""),
            )
        yield f"{consumer.title}: {why.splitlines()[-1].removeprefix('> ')}"
        await asyncio.sleep(AGAIN_SECONDS)
