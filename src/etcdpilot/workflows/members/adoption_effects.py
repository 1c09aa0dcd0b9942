"""Carries the names of certificates and the settings of units into an adoption, and announces what
will differ once etcdpilot has restarted the members."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace
from datetime import timedelta

from etcdpilot.clusterfile import fields
from etcdpilot.clusterfile.adopted_cluster_file import SortedSettings, sort_settings
from etcdpilot.hosts.scripts.write_files import REPLACED_UNIT_FILES
from etcdpilot.hosts.ssh import SshHost
from etcdpilot.libs.systemd_files import ServiceUnit
from etcdpilot.model.advice import mention
from etcdpilot.model.errors import SpecError
from etcdpilot.model.knowledge import Known
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.certificates import DEFAULT_LEAF_LIFETIME, CertificateFacts, Purpose
from etcdpilot.model.state.adoptable import AdoptedCluster
from etcdpilot.observing.installed.adoptable_members import content_or_nothing, runner
from etcdpilot.pki.certificate_parser import read_certificate
from etcdpilot.planning.commands.adoption_plan import AdoptionCandidate
from etcdpilot.rendering.certificate_files import LOOPBACK

INSTALLER = (
    "A member gets etcdpilot's unit when etcdpilot first restarts it. Each replaced file is kept as "
    "*.before-etcdpilot. If an installer has built this cluster, do not run its etcd part again: "
    "it would write its own unit and certificates back."
)
BACKDATING = timedelta(days=2)  # issuers let a certificate begin a little before it is made


async def read_unit_settings(host: SshHost, reading: AdoptionCandidate) -> SortedSettings:
    member = reading.member
    if member.is_static_pod or not member.unit:
        return SortedSettings({}, ())
    name = f"{member.unit}.service"
    printed = await runner(host)("reading its unit", REPLACED_UNIT_FILES, name)
    texts = printed.decode(errors="replace").split("\0")
    unit = ServiceUnit(texts, name)
    files = {path: await content_or_nothing(host, path) for path in unit.environment_files}
    variables = unit.environment(lambda path: [files[path].decode(errors="replace")])
    return sort_settings(texts, variables)


def leaves_of(readings: Sequence[AdoptionCandidate], *purposes: Purpose) -> list[CertificateFacts]:
    leaves: list[CertificateFacts] = []
    for reading in readings:
        for file in reading.certificates:
            if file.purpose in purposes and isinstance(file.content, Known):
                with suppress(SpecError):  # a broken cluster can be adopted too
                    leaves.append(read_certificate(file.content.value.pem))
    return leaves


def names_of(readings: Sequence[AdoptionCandidate]) -> tuple[str, ...]:
    """Return the SANs of these members, without those that each server certificate gets."""
    names = (x for leaf in leaves_of(readings, Purpose.SERVER, Purpose.PEER) for x in leaf.hosts)
    return tuple(name for name in dict.fromkeys(names) if name not in LOOPBACK)


def is_valid(check: Callable[[str], str], text: str) -> bool:
    try:
        check(text)
    except ValueError:
        return False
    return True


def with_certificate_names(
    cluster: AdoptedCluster, readings: Sequence[AdoptionCandidate]
) -> AdoptedCluster:
    names = {}
    for reading in readings:
        if own := names_of([reading]):
            names[reading.member.name] = [x for x in own if is_valid(fields.certificate_name, x)]
    return replace(cluster, certificate_names=names, common_name=common_name_of(readings))


def common_name_of(readings: Sequence[AdoptionCandidate]) -> str:
    """Return the CN that the members demand of their peers, or else the one that they all have."""
    demanded = readings[0].member.options.get("peer-cert-allowed-cn", "")
    leaves = leaves_of(readings, Purpose.PEER)
    name = leaves[0].common_name if leaves else ""
    is_shared = len(readings) > 1 and [x.common_name for x in leaves] == [name] * len(readings)
    if demanded:
        name = name if name in demanded.split(",") else demanded.split(",")[0]
    elif not is_shared or leaves[0].issuer == (("CN", name),):  # it would look self-signed
        return ""
    return name if is_valid(fields.subject_part, name) else ""


def unit_notices(units: Mapping[str, SortedSettings]) -> Iterator[str]:
    yield INSTALLER
    members: dict[tuple[str, ...], list[str]] = {}
    for name, settings in units.items():
        if settings.dropped:
            members.setdefault(settings.dropped, []).append(name)
    for dropped, names in members.items():
        yield (
            f"The new unit of {listed(tuple(names))} will not have {listed(dropped)}. "
            "Move what you still need into a drop-in of its own."
        )


def certificate_notices(
    cluster: AdoptedCluster, readings: Sequence[AdoptionCandidate]
) -> Iterator[str]:
    """Say what follows if etcdpilot issues the certificates from now on."""
    if cluster.ca_key:
        yield (
            f"The first change copies the CA key {cluster.ca_key} into the state directory on this "
            "machine, unencrypted. Members then get new certificates when they join or restart."
        )
    leaves = leaves_of(readings, Purpose.SERVER, Purpose.PEER)
    longest = max((each.not_after - each.not_before for each in leaves), default=timedelta())
    if longest > DEFAULT_LEAF_LIFETIME + BACKDATING:
        yield (
            f"New certificates last {DEFAULT_LEAF_LIFETIME.days} days; the present ones were issued "
            f"for {longest.days}. Renew them in time with {mention('pki renew')}, or set "
            "tls.lifetime.leaf in the cluster file."
        )
    lost = [name for name in names_of(readings) if not is_valid(fields.certificate_name, name)]
    lost += dict.fromkeys(name for leaf in leaves for name in leaf.other_names)
    if lost:
        yield f"New certificates will lack these SANs, which are not host names: {', '.join(lost)}."
