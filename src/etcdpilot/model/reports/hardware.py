"""What etcd asks of a machine, by the load that the cluster is meant for.

Source: https://etcd.io/docs/latest/op-guide/hardware/ and the FAQ there. Writes are synced to the
disk, so the time that one takes counts more than the throughput.
"""

from collections.abc import Iterator
from enum import Enum

from msgspec import Struct

from etcdpilot.model.sentences import listed
from etcdpilot.model.state.observation import Machine

GB = 2**30


class Load(Enum):
    SMALL = "small"
    MEDIUM = "medium"
    LARGE = "large"


class Recommendation(Struct, frozen=True):
    """`sync` is the highest p99 of synced writes, in seconds."""

    cores: int
    memory: int  # GB
    sync: float


RECOMMENDED = {
    Load.SMALL: Recommendation(2, 8, 0.010),  # 100 clients, 200 requests a second
    Load.MEDIUM: Recommendation(4, 16, 0.010),  # 500 clients, 1,000 requests a second
    Load.LARGE: Recommendation(8, 32, 0.002),  # 1,500 clients, 10,000 requests a second
}
KEPT_BY_THE_KERNEL = 0.875  # of the memory that is built in, a machine tells a little less


def shortcomings(machine: Machine, load: Load = Load.SMALL) -> Iterator[str]:
    """What the machine lacks, each as a part of a sentence. Memory of 0 is not known."""
    wanted = RECOMMENDED[load]
    if machine.cores < wanted.cores:
        cores = "1 core" if machine.cores == 1 else f"{machine.cores} cores"
        yield f"{cores}; etcd recommends {wanted.cores}"
    if 0 < machine.memory < wanted.memory * GB * KEPT_BY_THE_KERNEL:
        yield f"{machine.memory / GB:.1f} GB of memory; etcd recommends {wanted.memory} GB"
    if machine.rotating_disk:
        yield "the data directory is on a rotating disk, which slows down every write; etcd recommends an SSD"
    if machine.shares_disk_with:
        others = listed(machine.shares_disk_with)
        yield f"the data directory shares its disk with {others}; what writes a lot there slows down every write of etcd"
