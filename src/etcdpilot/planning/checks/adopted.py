"""Members of an adopted cluster that still run as they were found.

`adopt` changes nothing on the hosts. A member keeps its unit, files and program until a change
restarts it anyway. Then it gets those that etcdpilot writes, among them the marker.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.knowledge import Absent
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import Step
from etcdpilot.platforms.belonging import has_adopted_data
from etcdpilot.platforms.choosing import platform_of

# What etcdpilot writes differently than others, and what needs no restart of its own.
# `data-dir` may be a relative path there. Its data was found in the directory of the cluster file.
OF_ETCDPILOT = frozenset(
    """data-dir logger pre-vote auto-tls peer-auto-tls cert-file key-file trusted-ca-file client-cert-auth peer-cert-file
    peer-key-file peer-trusted-ca-file peer-client-cert-auth""".split()  # noqa: SIM905
)


def is_as_found(wanted: ClusterSpec, host: HostObservation) -> bool:
    """Whether such a member still runs, or can start, without anything that etcdpilot writes."""
    return is_untouched(wanted, host) and platform_of(wanted).has_service(host)


def is_untouched(wanted: ClusterSpec, host: HostObservation) -> bool:
    """Whether the host has the member's data, and nothing that etcdpilot has written."""
    return has_adopted_data(wanted, host) and isinstance(host.marker, Absent)


def not_taken_over(name: str, why: str) -> Refusal:
    return Refusal(
        f"etcdpilot has not installed its own files for {name} yet.",
        why,
        Remedy(
            "Restart the members. etcdpilot installs its files when it restarts them:",
            Command("restart"),
        ),
    )


def comparable(wanted: ClusterSpec, options: Mapping[str, str]) -> dict[str, str]:
    """The options whose difference is a reason to restart such a member."""
    ignored = OF_ETCDPILOT if wanted.tls.issuer.issues_here else OF_ETCDPILOT - CERTIFICATES
    if wanted.auth is not None and wanted.auth.enabled:
        # Without it, etcd takes no user from a certificate, and would lock etcdpilot out.
        ignored -= {"client-cert-auth"}
    return {name: value for name, value in options.items() if name not in ignored}


# If somebody else installs the certificates, the cluster file must name the same files.
CERTIFICATES = frozenset(name for name in OF_ETCDPILOT if name.endswith("-file"))


def static_pod_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """The kubelet starts such members, and would undo every change. They can only leave."""
    pods = {each.name for each in inputs.wanted.members if each.is_static_pod}
    for step in steps:
        changed = pods & set(step.hosts)
        if changed and step.traits & (Trait.INSTALLS | Trait.RESTARTS):
            yield Refusal(
                f"{listed(tuple(sorted(changed)))} cannot be changed by etcdpilot.",
                "The kubelet starts this member as a static pod.",
                Remedy("Move the cluster to other hosts:", Command("migrate --to HOST …")),
            )
            return
