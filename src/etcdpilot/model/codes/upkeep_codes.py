"""The codes of `doctor` for the stores of backups, and for the timer and its machine."""

from etcdpilot.model.advice import Command
from etcdpilot.model.codes.explanation import Explanation

STORE_CODES: dict[str, Explanation] = {
    "BAK-005": Explanation(
        "Changes are not recorded",
        "The cluster file has `backup.stream`, but the recorder has stored nothing for two minutes, or it cannot copy "
        "to the second store. This sees only a recorder that uses the same state directory.",
        "Later moments cannot be restored. If etcd compacts them before the recorder is back, there is a gap.",
        "`etcdpilot upkeep install` starts the recorder as a service. `etcdpilot backup stream` runs it in the "
        "terminal, and shows why it fails.",
    ),
    "BAK-006": Explanation(
        "The recorded changes have a gap",
        "The recorder could not continue its chain: a compaction overtook it, or files of the chain were lost. It has "
        "taken a snapshot, and records again. This is reported for a day.",
        "The moments in the gap cannot be restored.",
        "`etcdpilot backup list` shows the periods and the cause. Keep the recorder running, or let etcd keep more "
        "history.",
    ),
    "BAK-007": Explanation(
        "The second store lags behind",
        "The newest backup was not copied to `backup.copy`. This is what this machine has noted; the store is not asked.",
        "If the first store is lost, only older backups are left.",
        "Correct the cause that the finding names. `etcdpilot backup save` then copies all backups that were missed.",
    ),
    "BAK-008": Explanation(
        "Backups in an object store are not encrypted",
        "The cluster file names an object store, but no `backup.encrypt-to`.",
        "Whoever can read the bucket has all keys and values. Whoever can write to it can replace a backup.",
        "Run `etcdpilot upkeep install --recovery-key FILE`. Or write a public key of your own into `backup.encrypt-to`.",
    ),
    "BAK-009": Explanation(
        "The key that signs backups is not in the cluster file",
        "This machine signs backups with a key in its state directory. `backup.signed-by` does not have its public key.",
        "Another machine refuses these backups, because it cannot tell them from forged ones.",
        "Add the line that the finding prints.",
    ),
    "BAK-015": Explanation(
        "The copy of the state cannot be verified",
        "No key in `backup.signed-by` has signed it, and no member is left that knows its CAs.",
        "Whoever has forged it could read and write all keys of the restored cluster.",
        "If only your team can write to the backup store, add --trust-state-copy. For new CAs, add --without-state.",
    ),
    "BAK-016": Explanation(
        "The cluster is behind its own backup",
        "It was seen at a lower revision than its last verified backup, or without the last write of that backup.",
        "The members have started from older disks. Only backups have the writes in between.",
        "Restore that backup, which pruning keeps until you decide. To go on without these writes: "
        + Command("repair --accept-data-loss"),
    ),
    "BAK-017": Explanation(
        "`latest` would skip other data",
        "A snapshot, a recording or a store may go further, dates contradict revisions, or a restore has undone writes.",
        "Writes that the backup store has would be lost, or undone changes would return.",
        "Name the backup or the moment. The message shows the choices.",
    ),
    "BAK-018": Explanation(
        "The restore would not keep the cluster's CAs",
        "The backup store has a copy of the state that was not opened, or names later CAs than the state has. "
        "Or the CAs are from an export, and the store that would name later ones cannot be read.",
        "Clients would be locked out, and a retired CA may be trusted again.",
        "Give the recovery key. To go on without it, add --without-state or --with-former-cas.",
    ),
    "BAK-019": Explanation(
        "A backup store is missing",
        "Its place has neither the store's identity nor the last backup, as when a disk is not mounted.",
        "No backup is saved there, and the earlier ones cannot be restored.",
        "Mount it. If it is lost for good, run `etcdpilot backup save --new-store`.",
    ),
    "BAK-020": Explanation(
        "The old cluster may still run",
        "This cluster was restored without the old hosts, so it may be a clone.",
        "It neither deletes nor signs the backups from before that restore.",
        "If the old one is gone for good, run `etcdpilot backup prune --old-cluster-ended`.",
    ),
    "BAK-030": Explanation(
        "A cluster and its replacement have both served",
        "`upkeep run` has found backups of both sides of a restore on other hosts.",
        "Each accepts writes that the other never gets, and clients may trust both.",
        "Stop the one that clients must not use. Then run `etcdpilot upkeep accept BAK-030`.",
    ),
    "BAK-031": Explanation(
        "Nearly all keys were deleted",
        "A backup of `upkeep run` has no keys left, or at most a tenth of 100 or more.",
        "Retention spares the last backup with those keys until you decide.",
        "Restore that backup or put its keys back, or run `etcdpilot upkeep accept BAK-031`. With `--always`, later "
        "deletions are neither reported nor spared.",
    ),
    "BAK-021": Explanation(
        "A rehearsal would touch the real cluster",
        "The hosts have a cluster, the state is in use, or the cluster file has `state` or `consumers`.",
        "The restore would replace that cluster's data, or reconfigure its clients.",
        "Rehearse with a copy of the cluster file in a new directory, with spare hosts.",
    ),
    "BAK-010": Explanation(
        "The store has backups of another cluster with this name",
        "The store has nothing of this cluster, or two histories of it, or no state tells which backups are its own.",
        "The newest backup or recording may have the keys of another cluster.",
        "`etcdpilot backup list` shows the lineages. Name a backup, or add --lineage ID.",
    ),
    "BAK-011": Explanation(
        "A backup store has damaged or missing files",
        "A check on this machine has found them, or the first store could not take a backup. `doctor` "
        "reads only the newest backup.",
        "Unless the other store has these files, they cannot be restored.",
        "Take a new backup, and run `etcdpilot backup verify --repair`.",
    ),
}

TIMER_FINDINGS: dict[str, Explanation] = {
    "TOOL-020": Explanation(
        "The timer is overdue",
        "It has completed no run for twice its interval plus one hour. Runs by hand do not count.",
        "No backups are taken, certificates expire, and no message says so.",
        "Read the log of its service. `etcdpilot upkeep install` checks the timer and starts it again.",
    ),
    "TOOL-021": Explanation(
        "The timer cannot start its work",
        "etcdpilot, the cluster file or the state directory was moved after the timer was installed. Or the "
        "cluster file is not valid.",
        "Every run fails.",
        "Correct the file. After a move, run `etcdpilot upkeep install` again.",
    ),
    "TOOL-022": Explanation(
        "The timer is outdated",
        "A store, a directory with client certificates, a schedule, `backup.stream` or `upkeep.notify.command` "
        "has changed since it was installed. Or it runs another release of etcdpilot.",
        "A backup, a renewal or a message may fail when it is due.",
        "Run `etcdpilot upkeep install` again.",
    ),
    "TOOL-023": Explanation(
        "The timer belongs to another cluster",
        "A timer on this machine has the name of this cluster, but another state directory.",
        "This cluster only seems to be maintained.",
        "`etcdpilot upkeep install` gives it a timer with another name, and leaves the first one alone.",
    ),
    "TOOL-024": Explanation(
        "The timer cannot send a test message or its heartbeat",
        "`upkeep.notify` failed in the environment of the timer, or the URL in `upkeep.heartbeat-file` did.",
        "Problems may reach nobody.",
        "Correct the cause that the finding names. The next run of the timer tries again.",
    ),
    "TOOL-025": Explanation(
        "A maintenance task has an open problem",
        "The last run of a task of `upkeep run` has failed, or has left a warning. `doctor` does not repeat the task.",
        "A failed drill means that the backups may be useless. Other tasks may only have met a passing fault.",
        "Remove the cause. Then run the task again: `etcdpilot upkeep run --only TASK`.",
    ),
    "TOOL-026": Explanation(
        "Files that the cluster file names are missing",
        "Credentials, passwords and keys are neither in Git nor in the backups, so a new machine lacks them.",
        "A command that needs one of them fails, perhaps in an outage.",
        "Bring the listed files to this machine, or correct their paths in the cluster file.",
    ),
}
