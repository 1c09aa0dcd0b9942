"""Looks at the snapshots that the timer on a member's host takes."""

DIRECTORY = "/var/backups/etcd/prod"


def finished_snapshots(host, directory=DIRECTORY):
    """Wait for a run that `apply` has begun, and return the paths of the complete snapshots."""
    host.run(
        "for turn in $(seq 600); do "
        '[ -n "$(systemctl list-jobs --no-legend etcd-backup.service)" ] || exit 0; sleep 0.1; '
        "done; exit 1"
    )
    sums = host.output_of(f"ls {directory}/*.db.sha256 2>/dev/null || :").split()
    return [each.removesuffix(".sha256") for each in sums]


def take_snapshot(host):
    """Start the service as its enabled timer would, and require a new snapshot."""
    before = finished_snapshots(host)
    assert host.show("etcd-backup.timer", "ActiveState") == "active"
    started = host.run("systemctl start etcd-backup.service", check=False)
    assert started.returncode == 0, host.journal("etcd-backup")
    assert set(finished_snapshots(host)) - set(before)
