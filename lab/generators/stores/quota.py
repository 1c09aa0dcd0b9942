"""Makes a directory full without mounting anything: a file that does not fit gets no name."""

import errno
import os
from contextlib import contextmanager
from pathlib import Path

CALLS = ("link", "rename", "replace")


def used_in(folder):
    return sum(each.stat().st_size for each in Path(folder).glob("[!.]*/**/*") if each.is_file())


@contextmanager
def limited(capacities):
    """`capacities`: bytes, by the path of a directory."""

    def checked(call):
        def give_name(source, target, **options):
            for folder, capacity in capacities.items():
                is_inside = Path(target).is_relative_to(folder)
                if is_inside and used_in(folder) + os.path.getsize(source) > capacity:
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(target))
            return call(source, target, **options)

        return give_name

    originals = {name: getattr(os, name) for name in CALLS if capacities}
    vars(os).update({name: checked(call) for name, call in originals.items()})
    try:
        yield
    finally:
        vars(os).update(originals)
