"""Observed hosts for the warnings of a plan."""

from __future__ import annotations

from etcdpilot.model.knowledge import Absent
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.state.observation import (
    DataObservation,
    HostObservation,
    Machine,
    ServiceObservation,
)
from etcdpilot.model.state.recorded_state import RecordedState

MEMORY = RecordedState("token", "", ())
GOOD = Machine("amd64", "Linux", 252, 4, 16 * 2**30, 0.0, False, (), 2**40)


def host(machine: Machine = GOOD, *files: FileObservation) -> HostObservation:
    service = ServiceObservation("", False, "inactive", "", 0, ())
    return HostObservation(
        machine,
        files,
        (),
        Absent(),
        service,
        None,
        DataObservation(False, False, False, 0),
        Absent(),
        (),
    )
