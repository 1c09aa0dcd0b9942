"""The codes of `doctor` for the stores of backups."""

from __future__ import annotations

from etcdpilot.model.advice import Command
from etcdpilot.model.codes.explanation import Explanation

STORE_CODES: dict[str, Explanation] = {
    "BAK-007": Explanation(
        "The second store lags behind",
        "The newest backup was not copied to `backup.copy`. This is what this machine has noted; the store is not asked.",
        "If the first store is lost, only older backups are left.",
        "Correct the cause that the finding names. "
        + Command("backup save")
        + " then copies all backups that were missed.",
    ),
    "BAK-008": Explanation(
        "Backups in an object store are not encrypted",
        "The cluster file names an object store, but no `backup.encrypt-to`.",
        "Whoever can read the bucket has all keys and values. Whoever can write to it can replace a backup.",
        "Make a key with "
        + Command("state new-key FILE")
        + ", and write its public key into `backup.encrypt-to`.",
    ),
    "BAK-009": Explanation(
        "The key that signs backups is not in the cluster file",
        "This machine signs backups with a key in its state directory. `backup.signed-by` does not have its public key.",
        "Another machine refuses these backups, because it cannot tell them from forged ones.",
        "Add the line that the finding prints.",
    ),
}
