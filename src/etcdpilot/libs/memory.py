"""For processes that handle large pieces of data now and then."""

import ctypes
import sys
from contextlib import suppress

M_TRIM_THRESHOLD, M_MMAP_THRESHOLD, M_ARENA_MAX = -1, -3, -8
LARGE = 128 << 10
# A leaf with a few of etcd's largest values is smaller. New memory for each leaf would triple the
# processor time of a pass over a database.
ABOVE_LEAVES = 8 << 20


def return_large_blocks(size: int = LARGE) -> None:
    """Give freed blocks of this size back to the system, and reuse smaller ones.

    glibc otherwise keeps them for each thread that has ever used one.
    """
    if sys.platform == "linux":
        with suppress(OSError, AttributeError):  # another C library
            mallopt = ctypes.CDLL(None).mallopt
            mallopt(M_MMAP_THRESHOLD, size)
            mallopt(M_TRIM_THRESHOLD, 2 * size)
            mallopt(M_ARENA_MAX, 1)
