"""Reads the settings and certificates of programs that use the cluster, on their hosts."""

import asyncio
from copy import replace
from pathlib import Path

from etcdpilot.drivers.host_facts import certificates
from etcdpilot.files.user_files import read_text
from etcdpilot.hosts.consumer_host import ConsumerHost, open_consumer
from etcdpilot.hosts.foreign.static_pods import read_config
from etcdpilot.model.errors import HostFailed, Refused, SpecError
from etcdpilot.model.inputs import CONSUMER_TEMPLATE
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.consumers import (
    ENDPOINTS,
    PASSWORD,
    USERNAME,
    ConsumerObservation,
    ConsumerSpec,
    KubeadmConfig,
    Program,
)
from etcdpilot.model.spec.users import UNKNOWN_PASSWORD, UserSpec
from etcdpilot.rendering.consumer_files import (
    default_paths,
    named_paths,
    password_user,
    present_password,
)
from etcdpilot.rendering.consumer_settings import worker_user
from etcdpilot.rendering.consumer_trust import SYSTEM, trusted_before
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import LOGINS
from etcdpilot.state.user_passwords import usable_password

ConsumersObservation = tuple[tuple[str, Known[ConsumerObservation] | Unknown], ...]


async def look_at_consumers(
    wanted: ClusterSpec, state: StateFolder, seconds: float | None = None
) -> ConsumersObservation:
    """By title. One that takes longer than so many `seconds` is Unknown."""
    found = await asyncio.gather(*(look_within(each, seconds) for each in wanted.consumers))
    observations = []
    for consumer, observed in zip(wanted.consumers, found, strict=True):
        user = password_user(consumer, wanted)
        if user is not None and isinstance(observed, Known):
            password = password_for(consumer, user, observed.value, state) or UNKNOWN_PASSWORD
            observed = Known(replace(observed.value, password=password))
        observations.append((consumer.title, observed))
    return tuple(observations)


async def look_within(
    consumer: ConsumerSpec, seconds: float | None
) -> Known[ConsumerObservation] | Unknown:
    try:
        return await asyncio.wait_for(look_at_consumer(consumer), seconds)
    except TimeoutError:
        return Unknown(f"Its host did not answer within {seconds:.0f} s.")


def password_for(
    consumer: ConsumerSpec, user: UserSpec, observed: ConsumerObservation, state: StateFolder
) -> str | None:
    """Return the password with which the consumer must log in, or None if it is not known yet.

    If this machine lacks a password that was set before, the consumer keeps the one that it has.
    """
    if password := usable_password(state, user):
        return password
    if user.password_file or user.name in state.read(LOGINS).digests:
        return present_password(consumer, observed, user.name)
    return None


async def look_at_consumer(consumer: ConsumerSpec) -> Known[ConsumerObservation] | Unknown:
    """Unknown if its host or its template cannot be read."""
    try:
        if consumer.secret is not None:
            return Known(await look_at_secret(consumer))
        template = read_template(consumer)
        async with open_consumer(consumer) as host:
            observed = await look_at_files(consumer, host)
            if consumer.is_static_pod:
                observed = replace(observed, kubeadm=await look_at_kubeadm(host))
    except (HostFailed, Refused, SpecError) as error:
        return Unknown(error.summary, error.advice)
    except (OSError, ValueError) as error:
        return Unknown(f"{error}.")
    return Known(replace(observed, template=template))


async def look_at_secret(consumer: ConsumerSpec) -> ConsumerObservation:
    from etcdpilot.hosts.secret_host import SecretHost

    host, (ca, certificate, key) = SecretHost(consumer), default_paths(consumer)
    texts = (ca, certificate, *map(host.secret.path, (ENDPOINTS, USERNAME, PASSWORD)))
    files = await host.look((*texts, key, consumer.waiting), texts)
    return ConsumerObservation(files, tuple(certificates(files)))


async def look_at_kubeadm(host: ConsumerHost) -> Known[KubeadmConfig] | Absent | Unknown:
    from etcdpilot.rendering.kubeadm_etcd_section import external_etcd

    try:
        found = await read_config(host.runner)
        if found is None:
            return Absent()
        return Known(KubeadmConfig(found.uid, external_etcd(found.text), found.api_servers))
    except HostFailed as error:
        return Unknown(error.summary)
    except ValueError as error:
        return Unknown(f"{error}.")


async def look_at_files(consumer: ConsumerSpec, host: ConsumerHost) -> ConsumerObservation:
    """Its own files, then those that its settings name. The text of keys is not read."""
    ca, certificate, key = default_paths(consumer)
    settings = (consumer.file,) if consumer.file else ()
    texts = (
        *settings,
        consumer.written,
        consumer.failover_note,
        consumer.waiting,
        consumer.combined,
        ca,
        certificate,
    )
    own = (*texts, key)
    files = await host.look(own, texts)
    named = named_paths(consumer, files)
    trusted = [
        await host.system_bundle() if source == SYSTEM else source
        for source in trusted_before(consumer, files)
    ]
    if more := tuple(
        path for path in dict.fromkeys((*named, *trusted)) if path and path not in own
    ):
        files = (*files, *await host.look(more, (*named[:2], *trusted)))
    shared = await host.shared((ca, *named, *trusted))
    observed = ConsumerObservation(files, tuple(certificates(files)), shared=shared)
    if consumer.program is not Program.APISIX:
        return observed
    # Its workers open the key themselves. nginx changes their user only if it is started by root.
    starter = await host.unit_user()
    workers = worker_user(observed.text(consumer.file)) if starter in ("", "root") else starter
    return replace(observed, reader=consumer.user or workers)


def read_template(consumer: ConsumerSpec) -> str:
    """Empty without one. Refused if other users can change it: root writes its text on the host."""
    if not consumer.template:
        return ""
    return read_text(Path(consumer.template), CONSUMER_TEMPLATE)
