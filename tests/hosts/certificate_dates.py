"""Changes the dates of certificates on test hosts."""

from lab.hosts.installations.foreign_layouts import write
from tests.support.redating import redated


def redate(hosts, layout, paths, days, **how):
    for host in hosts:
        key = host.read(layout.authority[1]).encode()
        for path in paths:
            write(host, path, redated(host.read(path).encode(), key, days, **how), 0o644)
