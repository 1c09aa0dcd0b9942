"""The codes of `lint`: what it finds in files that somebody wrote by hand. See codes.py for the
others."""

from etcdpilot.model.advice import Command
from etcdpilot.model.codes.explanation import Explanation

LINT_FINDINGS: dict[str, Explanation] = {
    "LINT-001": Explanation(
        "The option does not exist",
        "etcd does not have this option, or not in every release.",
        "etcd does not start with an unknown flag. It ignores unknown variables and unknown keys of its configuration "
        "file, so it runs differently than the file says.",
        "Remove the option. If the message names another one, use that.",
    ),
    "LINT-002": Explanation(
        "etcd does not accept the value",
        "The value has another form than etcd expects, such as `8GiB` in place of a number of bytes.",
        "etcd does not start, or takes a default value without an error.",
        "Write the value that the message names. Only the cluster file of etcdpilot accepts sizes such as `8GiB`.",
    ),
    "LINT-003": Explanation(
        "The option is set where it has no effect",
        "The option is set twice, or in a place that is not read. With a configuration file, etcd ignores flags and "
        "variables. systemd reads a setting only in the right section.",
        "etcd does not start if a flag and a variable set the same option. In all other cases etcd starts, but one "
        "setting has no effect.",
        "Set each option in one place only.",
    ),
    "LINT-004": Explanation(
        "Two options conflict",
        "Each option is valid, but not with the others: a name that is not in the list of members, https without a "
        "certificate, or an election timeout that is too short.",
        "etcd does not start, or others cannot reach the member.",
        "Correct one of the two options that the message names.",
    ),
    "LINT-005": Explanation(
        "systemd reads the unit differently than it looks",
        "A backslash at the end of a line joins it with the next one. Only a shell understands redirections, `&&`, and "
        "a comment behind a value.",
        "So etcd gets too few or too many options, or a setting of systemd has no effect.",
        "Correct the line that the message names, then run "
        + Command.shell("systemctl daemon-reload")
        + ".",
    ),
    "LINT-006": Explanation(
        "The member will not start again, or will lose its data",
        "A directory or file that the service needs is not there, the data is in a place that does not last, or an "
        "option for one repair was left on.",
        "A running member may go on, but its next start fails, or it loses its data.",
        "Create the directories first, and keep the data in a directory such as `/var/lib/etcd`.",
    ),
    "LINT-007": Explanation(
        "A command uses the old v2 API",
        "etcdctl has used the v3 API since etcd 3.4. Commands and flags have other names there.",
        "The command fails. Keys of the old API cannot be read with the new one.",
        "Write the command that the message names.",
    ),
    "LINT-008": Explanation(
        "A command has a typo",
        "A space or quotes are missing, or an argument is not what it was meant to be. A web page or an editor may have "
        "changed dashes, quotes or line ends.",
        "The command fails, or does something else.",
        "Write the command that the message names.",
    ),
    "LINT-009": Explanation(
        "Starting the first member waits for the others",
        "The service is ready only when a quorum of the members runs. "
        + Command.shell("systemctl start")
        + " waits for that.",
        "If members are started one after the other, the first start hangs.",
        "Start all members at the same time, or add `--no-block`.",
    ),
    "LINT-010": Explanation(
        "A release of etcd should not be used",
        "The file uses a release that is too old or has known defects, or its commands name different releases.",
        "Some defects lose data. Old releases get no more fixes.",
        "Use the release that the message names.",
    ),
    "LINT-011": Explanation(
        "A probe restarts a member although that repairs nothing",
        "The liveness probe fails when the database is full or the cluster has no leader.",
        "Kubernetes then restarts etcd in a loop, which repairs nothing.",
        "Let the probe ask `/health?exclude=NOSPACE&serializable=true`.",
    ),
    "LINT-012": Explanation(
        "The key of the CA leaves its machine",
        "A directory with `ca-key.pem` is copied to other machines.",
        "With this key, anybody can issue certificates that all members accept, and read or delete all data in etcd.",
        "Sign all certificates on one machine. The members need their own certificates and `ca.pem` only.",
    ),
}
