"""The client certificates of programs that use a cluster: those that the cluster file lists, and
those that are found on the hosts of members or on this machine."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial

from etcdpilot.drivers.driver_interface import Driver
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.consumers import ConsumerSpec, Program
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.observing.installed.dated_certificates import content_of
from etcdpilot.observing.installed.local_consumers import apisix_authorities, consumers_in
from etcdpilot.rendering.consumer_files import default_paths, named_paths
from etcdpilot.rendering.consumer_settings import read_settings

# Read together with the settings, which saves a round trip if these name it.
LIKELY = f"{kubeadm.USUAL_DIRECTORY}/{kubeadm.API_SERVER}"


async def of_listed_consumer(consumer: ConsumerSpec) -> UsedCertificate | Unknown:
    """The certificate that its settings name, or else the one that etcdpilot writes for it."""
    from etcdpilot.hosts.consumer_host import open_consumer

    usual_ca, usual, _ = default_paths(consumer)
    paths = (*filter(None, [consumer.file]), usual, usual_ca)
    if consumer.file.startswith("/etc/kubernetes/"):
        paths += (LIKELY,)
    path = usual
    trusted: Sequence[str] = (usual_ca,)
    try:
        if consumer.secret is not None:
            from etcdpilot.observing.installed.consumer_host_files import look_at_secret

            files = (await look_at_secret(consumer)).files
        else:
            async with open_consumer(consumer) as host:
                files = await host.look(paths, paths)
                path = next(iter(named_paths(consumer, files)[1:]), usual)
                trusted = trusted_paths(consumer, files)
                if more := tuple(each for each in (path, *trusted) if each not in paths):
                    files = (*files, *await host.look(more, more))
    except (HostFailed, Refused) as error:
        return Unknown(error.summary)
    read, endpoints = partial(content_of, files), named_endpoints(consumer, files)
    return UsedCertificate.of_consumer(path, consumer.program.value, read, endpoints, trusted)


def trusted_paths(consumer: ConsumerSpec, files: Sequence[FileObservation]) -> tuple[str, ...]:
    """Return the files of CAs with which it checks the members, if its settings name any."""
    if consumer.program is Program.APISIX:
        text = next((file.text for file in files if file.path == consumer.file), "")
        return apisix_authorities(consumer.file, text)
    return named_paths(consumer, files)[:1]


def named_endpoints(consumer: ConsumerSpec, files: Iterable[FileObservation]) -> tuple[str, ...]:
    """Return the URLs in its settings, or none if they do not show any."""
    text = next((file.text for file in files if file.path == consumer.file), "")
    with suppress(ValueError):
        if settings := read_settings(consumer.program, text):
            return tuple(url for url in settings.urls if "://" in url)
    return ()


async def of_consumers_beside(
    name: str, host: HostObservation, driver: Driver, listed: Sequence[str]
) -> list[UsedCertificate]:
    """Of programs on the host of a member, except those with the `listed` files of settings."""
    texts = {file.path: file.text for file in host.files if file.path not in listed}
    users = {each.certificate: each for each in consumers_in(name, texts)}
    users.pop("", None)
    if not users:
        return []
    try:
        trusted = (path for each in users.values() for path in each.authorities)
        files = (await driver.inspect(tuple(dict.fromkeys((*users, *trusted))))).files
    except HostFailed as error:
        why = Unknown(error.what)
        return [UsedCertificate(path, Purpose.CLIENT, x.program, why) for path, x in users.items()]
    read = partial(content_of, files)
    return [
        UsedCertificate.of_consumer(path, user.program, read, user.endpoints, user.authorities)
        for path, user in users.items()
    ]
