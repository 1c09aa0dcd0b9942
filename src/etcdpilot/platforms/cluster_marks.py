"""Tells by a marker or by data whether something belongs to this cluster."""

from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.observation import HostObservation, InstalledEtcd, Marker
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.restore_record import token_hash


def is_a_strangers(marker: Marker, recorded: RecordedState) -> bool:
    if not marker.cluster_id and marker.token_hash in recorded.tried:
        return False
    if any(each.token_hash == marker.token_hash for each in recorded.former):
        return False  # this cluster's own, from before it was restored
    return marker.token_hash != token_hash(recorded.token)


def belongs_to(wanted: ClusterSpec, etcd: InstalledEtcd, recorded: RecordedState) -> bool:
    """Decided by the marker in its unit, or by its data."""
    if isinstance(etcd.marker, Known):
        return etcd.marker.value.cluster == wanted.name and not is_a_strangers(
            etcd.marker.value, recorded
        )
    known = {recorded.cluster_id, *(former.cluster_id for former in recorded.former)}
    known.update(wanted.adopted.separate if wanted.adopted else ())
    return recorded.formed and (etcd.cluster_id in known - {""} or has_lost_its_data(wanted, etcd))


def has_lost_its_data(wanted: ClusterSpec, etcd: InstalledEtcd) -> bool:
    """Whether this is the service with which a member was adopted, although no WAL says so."""
    adopted = dict(wanted.adopted.member_ids) if wanted.adopted else {}
    return not etcd.cluster_id and any(
        etcd.unit == f"{each.service.unit}.service" and etcd.data in ("", each.paths.data)
        for each in wanted.members
        if each.name in adopted
    )


def has_adopted_data(wanted: ClusterSpec, host: HostObservation) -> bool:
    return wanted.adopted is not None and host.data.cluster_id == wanted.adopted.cluster_id
