"""Which machine manages a cluster. Each machine that takes over has a higher generation, and hosts
refuse the lock to all earlier ones."""

import secrets
import socket
from datetime import datetime

from etcdpilot.model.state.locks import Controller
from etcdpilot.state.directory import LockedState
from etcdpilot.state.records import CONTROLLER


def begin_generation(state: LockedState, after: int, now: datetime) -> Controller:
    """This machine manages the cluster from now on. The generation is the time, which is later than
    that of every machine before, whether or not it has left a copy of its state."""
    name = f"{socket.gethostname()}, since {now.isoformat(timespec='seconds')}"
    controller = Controller(max(after + 1, int(now.timestamp())), secrets.token_hex(8), name)
    state.write(CONTROLLER, controller)
    return controller
