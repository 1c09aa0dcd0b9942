"""How much longer something may take because the database is large."""

# A line of 100 Mbit/s, or a disk with 2,500 reads a second: etcd reads its database page by page.
SLOWEST_BYTES_A_SECOND = 10 * 2**20


def seconds_for(size: int) -> float:
    """To load, hash, compact or send a database of so many bytes."""
    return size / SLOWEST_BYTES_A_SECOND
