"""Runs the command line as if each database had gigabytes: etcd may not hash it. Without
$WITH_TIME, the diagnosis has no time to compare its keys either. With $KILL, the command ends
before it promotes a learner."""

import os

from etcdpilot.__main__ import run
from etcdpilot.applying import late_comparison
from etcdpilot.model.etcd import comparison
from etcdpilot.observing.members import digests
from etcdpilot.observing.probes import snapshot_keys

if __name__ == "__main__":
    comparison.LARGEST_TO_HASH = 0
    if not os.environ.get("WITH_TIME"):
        digests.LARGEST_FOR_BRIEF = snapshot_keys.SMALLEST = 0
    if os.environ.get("KILL"):
        late_comparison.promote_if_equal = lambda *_: os._exit(9)
    run()
