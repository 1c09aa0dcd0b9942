"""Refuses revocations that the members would not enforce."""

from collections.abc import Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.gateway import HTTP_URLS
from etcdpilot.model.etcd.releases import RECOMMENDED, bypasses_revocation_list
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.planning.checks.running_releases import releases
from etcdpilot.rendering.certificate_files import release_reads_list, users_list


def unenforced_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a cluster file with which revoked certificates would be accepted again.

    That does not hold up a start or a repair, which are planned from the file as it last ran.
    """
    revoked, wanted = inputs.recorded.revoked, inputs.wanted
    if revoked is not None and revoked.withdrawn and wanted.issues_certificates:
        yield from users_list_refusals(wanted)
        yield from bypass_refusals(inputs)


def no_list_refusals(wanted: ClusterSpec) -> Iterator[Refusal]:
    """Refuse a cluster whose members cannot get a list from etcdpilot, or would not need one."""
    if not wanted.encrypted:
        what = f"{wanted.name} has no certificates: tls.mode is off."
        yield Refusal(what, "", "Take the client's user out of `auth` instead.", "REF-066")
    elif not wanted.issues_certificates:
        yield Refusal(
            f"The certificates of {wanted.name} are not issued by etcdpilot.",
            "So it does not know their serial numbers.",
            "Let their CA revoke them, and give etcd its list with client-crl-file and peer-crl-file.",
            "REF-066",
        )
    elif not release_reads_list(wanted):
        yield Refusal(
            f"etcd {wanted.version} cannot refuse revoked certificates.",
            "It reads a revocation list only from 3.3 on.",
            Remedy("Replace the CAs instead:", Command("pki rotate-ca")),
            "REF-066",
        )
    elif wanted.adopted is not None and not wanted.adopted.client_certificates:
        yield Refusal(
            f"The members of {wanted.name} ask clients for no certificate.",
            "A client whose certificate is revoked could connect without one.",
            Remedy(
                "Give each client a certificate, remove adopted.client-certificates from the cluster file, and run:",
                Command("apply"),
            ),
            "REF-066",
        )
    else:
        yield from users_list_refusals(wanted)


def users_list_refusals(wanted: ClusterSpec) -> Iterator[Refusal]:
    if path := users_list(wanted):
        yield Refusal(
            f"The cluster file gives the members a revocation list of your own: {path}.",
            "etcd reads only one list, so it would accept the certificates that etcdpilot revokes.",
            "Keep that list yourself, or remove client-crl-file and peer-crl-file from the cluster file.",
            "REF-066",
        )


def bypass_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a member whose gRPC port would not check the list, with the release that it gets."""
    wanted, running = inputs.wanted, releases(inputs)
    for member in wanted.members:
        release = wanted.version or running.get(member.name)
        if release and dict(member.options).get(HTTP_URLS) and bypasses_revocation_list(release):
            fixed = RECOMMENDED[max(release.line, (3, 5))]
            yield Refusal(
                f"{member.name} would accept revoked certificates with etcd {release}.",
                f"With {HTTP_URLS}, this release does not check them on its gRPC port (GHSA-3wh4-j44w-pg92).",
                Remedy(
                    "Remove that option from the cluster file and apply it, or upgrade first:",
                    wanted.manager.way_to(Command("upgrade {}", fixed)),
                ),
                "REF-066",
            )
            return
