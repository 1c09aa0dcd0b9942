"""The codes of `doctor` for the timer and its machine."""

from etcdpilot.model.codes.explanation import Explanation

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
