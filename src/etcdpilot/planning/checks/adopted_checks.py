"""Checks the members of an adopted cluster that still run as they were found.

`adopt` changes nothing on the hosts. A member keeps its unit, files and program until a change
restarts it anyway. Then it gets those that etcdpilot writes, among them the marker.
"""

from collections.abc import Iterator, Mapping
from itertools import product

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.releases import fits_data
from etcdpilot.model.facts import LOCKED_OUT, Ailment
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.step_facts import Trait, hosts_changed_by, hosts_with_trait
from etcdpilot.model.steps.steps import InstallBinaries, Step, WriteFiles
from etcdpilot.platforms.cluster_marks import has_adopted_data
from etcdpilot.platforms.platform_registry import platform_of

# What etcdpilot writes differently than others, and what needs no restart of its own.
# `data-dir` may be a relative path there. Its data was found in the directory of the cluster file.
OF_ETCDPILOT = frozenset(
    """data-dir logger pre-vote auto-tls peer-auto-tls cert-file key-file trusted-ca-file client-cert-auth peer-cert-file
    peer-key-file peer-trusted-ca-file peer-client-cert-auth""".split()  # noqa: SIM905
)


def is_as_found(wanted: ClusterSpec, host: HostObservation) -> bool:
    """Tell whether an adopted member still has its original service, and none of our files."""
    return is_untouched(wanted, host) and platform_of(wanted).has_service(host)


def is_untouched(wanted: ClusterSpec, host: HostObservation) -> bool:
    """Tell whether the host has an adopted member's data, and no marker file of etcdpilot.

    It is always true if another tool, such as kubeadm, manages the members.
    """
    if wanted.abilities.follows_manager:
        return True  # also after a restore
    return has_adopted_data(wanted, host) and isinstance(host.marker, Absent)


def program_warnings(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[str]:
    """Warn of adopted members whose program is replaced, but may be a script and not etcd."""
    installed = hosts_changed_by(steps, InstallBinaries)
    for name, host in inputs.observed.reachable.items():
        if (
            name in installed
            and isinstance(host.binary, Unknown)
            and is_as_found(inputs.wanted, host)
        ):
            yield f"The program of {name} is replaced. If it has started a container, etcd runs outside it from now on."


def not_taken_over(name: str, why: str) -> Refusal:
    """Build the refusal for an adopted member that needs a restart to get our files first."""
    return Refusal(
        f"etcdpilot has not installed its own files for {name} yet.",
        why,
        Remedy(
            "Restart the members. etcdpilot installs its files when it restarts them:",
            Command("restart"),
        ),
        "REF-036",
    )


def comparable(wanted: ClusterSpec, options: Mapping[str, str]) -> dict[str, str]:
    """Keep only those etcd options whose difference is a reason to restart an adopted member."""
    ignored = OF_ETCDPILOT if wanted.tls.issuer.issues_here else OF_ETCDPILOT - CERTIFICATES
    if wanted.adopted is not None and not wanted.adopted.client_certificates:
        ignored |= {"trusted-ca-file", "peer-trusted-ca-file"}
    if all(url.startswith("http:") for each in wanted.members for url in each.listen_peer_urls):
        ignored |= {name for name in CERTIFICATES if name.startswith("peer-")}
    if wanted.auth is not None and wanted.auth.enabled:
        # Without it, etcd takes no user from a certificate, and would lock etcdpilot out.
        ignored -= {"client-cert-auth"}
    return {name: value for name, value in options.items() if name not in ignored}


# If somebody else installs the certificates, the cluster file must name the same files.
CERTIFICATES = frozenset(name for name in OF_ETCDPILOT if name.endswith("-file"))


def expired_originals(inputs: PlanningInput, *purposes: Purpose) -> tuple[str, ...]:
    """Name the reachable adopted members whose original certificate has expired.

    Only certificates with one of these `purposes` count.
    """
    return tuple(
        name
        for name, host in inputs.observed.reachable.items()
        if isinstance(host.original, Known)
        and any(
            file.purpose in purposes and file.has_expired(inputs.now)
            for file in host.original.value
        )
    )


def cannot_start_as_found(inputs: PlanningInput, name: str) -> bool:
    """Tell whether an adopted member that is down needs our files or binary to come back.

    That is so if it is the only voter and its peer URL changes, if its own etcd cannot read its
    data, or if it has missed `pki rescue`. It is never so if another tool manages the members.
    """
    wanted, members = inputs.wanted, inputs.observed.membership
    if wanted.abilities.follows_manager or not members.is_down(name):
        return False
    moves_alone = members.voters == {name} and any(
        old.name == name and old.listen_peer_urls != wanted.member(name).listen_peer_urls
        for old in wanted.before
    )
    as_found = is_as_found(wanted, inputs.observed.reachable[name])
    is_unfit = moves_alone or has_wrong_binary(inputs, name)
    return as_found and (is_unfit or has_missed_a_rescue(inputs, name))


def has_wrong_binary(inputs: PlanningInput, name: str) -> bool:
    """Tell whether an adopted member's own etcd cannot read its data, but the wanted one can."""
    data = dict(inputs.observed.stored).get(name)
    return data is not None and is_unfit_release(inputs, name, data.own_release)


def is_unfit_release(inputs: PlanningInput, name: str, release: str) -> bool:
    """Tell whether `release` cannot read a member's data, while the cluster file's release can.

    It is false if the member's stored data was not read.
    """
    data = dict(inputs.observed.stored).get(name)
    if data is None or fits_data(release, data.version):
        return False
    return str(inputs.wanted.version).startswith(f"{data.version}.")


def has_missed_a_rescue(inputs: PlanningInput, name: str) -> bool:
    """Tell whether an adopted member has missed `pki rescue`, and so cannot connect to its peers.

    The signs are that it trusts none of our CAs, or that its peer certificate has expired. They
    count only if etcdpilot issues the certificates, and the cluster has a quorum.
    """
    host, works = inputs.observed.reachable[name], inputs.has_quorum
    if not (inputs.wanted.issues_certificates and works and isinstance(host.original, Known)):
        return False
    trusted = [
        b"".join(file.content.value.pem.split())
        for file in host.original.value
        if file.purpose is None and isinstance(file.content, Known)
    ]
    ours = ["".join(each.certificate.split()).encode() for each in inputs.recorded.authorities]
    trusts_ours = any(ca in bundle for ca, bundle in product(ours, trusted))
    has_other_ca = bool(trusted and ours) and not trusts_ours
    return has_other_ca or name in expired_originals(inputs, Purpose.PEER)


def expired_peer_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """Refuse restarts and joins while adopted members have expired peer certificates.

    No member could connect to such peers, even with a new certificate of its own. They may leave,
    and one may restart if it is the only one.
    """
    expired = expired_originals(inputs, Purpose.PEER) if inputs.wanted.issues_certificates else ()
    if refusal := futile_start_refusal(inputs, steps, expired):
        yield refusal
        return
    for step in steps:
        if Trait.MEETS_PEERS_AGAIN not in step.traits:
            continue
        done = (step.member,) if isinstance(step, RemoveMember) else step.hosts
        expired = tuple(name for name in expired if name not in done)
        if expired and not isinstance(step, RemoveMember):
            yield Refusal(
                f"Cannot {step.title}: the peer certificates of {listed(expired)} have expired.",
                "Connected members stay connected, but a member that restarts or joins could not connect to them.",
                renewing_originals(inputs, expired),
                "I12",
                ailment=ailment_of_originals(inputs, expired),
            )
            return


def futile_start_refusal(
    inputs: PlanningInput, steps: tuple[Step, ...], expired: tuple[str, ...]
) -> Refusal | None:
    """Refuse to start members whose peer certificates have expired, unless they get new files.

    `expired` names these members. Returns None if the cluster has a quorum, or only one voter.
    """
    known = inputs.observed.membership
    if known.quorum.holds or len(known.voters) <= 1:
        return None
    written = hosts_changed_by(steps, WriteFiles)
    started = hosts_with_trait(steps, Trait.STARTS)
    names = tuple(name for name in expired if name in started - written)
    if not names:
        return None
    return Refusal(
        f"Cannot start the cluster: the peer certificates of {listed(names)} have expired.",
        "The other members would refuse their connections.",
        renewing_originals(inputs, names),
        "I12",
        ailment=ailment_of_originals(inputs, names),
    )


def ailment_of_originals(inputs: PlanningInput, names: tuple[str, ...]) -> Ailment | None:
    """Return the ailment of adopted members whose original certificates have expired.

    If one is a static pod, there is none, because kubeadm must renew them.
    """
    has_static_pod = any(inputs.wanted.member(name).is_static_pod for name in names)
    return None if has_static_pod else LOCKED_OUT


def renewing_originals(inputs: PlanningInput, names: tuple[str, ...]) -> Remedy:
    """Advise how to renew the expired original certificates of these adopted members."""
    if ailment := ailment_of_originals(inputs, names):
        return ailment.steps("Restart them together with new certificates")
    return Remedy("Let kubeadm renew their certificates. To see how:", Command("pki status"))


def static_pod_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """Refuse to reconfigure or restart a static pod during `migrate`. It can only leave."""
    if inputs.wanted.abilities.follows_manager:
        return
    static_pods = {each.name for each in inputs.wanted.members if each.is_static_pod}
    for step in steps:
        changed = static_pods & set(step.hosts)
        if changed and step.traits & (Trait.INSTALLS | Trait.RESTARTS):
            expired = expired_originals(inputs, Purpose.SERVER, Purpose.PEER)
            remedy = Remedy("Move the cluster to other hosts:", Command("migrate --to HOST …"))
            if static_pods.intersection(expired):
                remedy = renewing_originals(inputs, expired)
            yield Refusal(
                f"{listed(tuple(sorted(changed)))} cannot be changed by etcdpilot.",
                "The kubelet starts this member as a static pod.",
                remedy,
                "REF-009",
            )
            return
