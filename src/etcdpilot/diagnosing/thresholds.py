"""The limits above which `doctor` reports something. Sources: etcd's documentation, its own alerts,
and measurements."""

from datetime import timedelta

from etcdpilot.model.etcd import space

MIB = 2**20
GIB = 2**30

# etcd recommends that 99 of 100 syncs of the log take less than 10 ms, and commits of the database
# less than 25 ms. Its metrics count in powers of two, so for one in a hundred these are the next
# steps. Means are exact.
RECOMMENDED_SYNC, RECOMMENDED_COMMIT = 0.010, 0.025
SLOW_SYNC = 0.016
SLOW_COMMIT = 0.032
SLOW_ROUND_TRIP = 0.0512
ENOUGH_SAMPLES = 200  # the slowest hundredth is meaningful only from so many on
SLOWER_THAN_BEST = 4  # times that the leader's disk is slower than that of the best follower

STALL = 1.0  # seconds: etcd's default election timeout
MANY_ELECTIONS = 4
RECENT = timedelta(days=7)  # older elections are not reported
ELECTIONS_PERIOD = timedelta(minutes=15)  # etcd's own alert: four elections within this time
MANY_PENDING = 100  # proposals that wait; etcd refuses more from 5000 on

# Shares of the quota that the database may fill. At the quota, etcd refuses writes.
QUOTA_WARNING, QUOTA_ERROR, QUOTA_CRITICAL = space.NEARLY_FULL, 0.85, 0.95
QUOTA_NOTE = 0.5  # from here on, `doctor --deep` says what fills it
LARGEST_QUOTA = 8 * GIB

# The database grows so fast that it reaches its quota within this time.
FULL_SOON, GROWTH_PERIOD = timedelta(days=4), timedelta(hours=6)

FREE_SHARE, FREE_BYTES = space.FREE_SHARE, space.FREE_BYTES  # inside a database
NEVER_COMPACTED = 100_000  # revisions
LAGGING = 1000  # log entries behind the foremost member

# On one member. A kube-apiserver has about one watcher for each resource, and reuses its leases.
MANY_WATCHERS, VERY_MANY_WATCHERS = 10_000, 100_000
WATCHERS_OF_A_CLIENT = 100  # on average; so many are normal, however few keys there are
LEAKED_LEASES = 5000  # without a key
MANY_DENIALS = 10  # requests that got “permission denied”; fewer may be typing errors
MANY_REFUSALS, REFUSED_SHARE = 100, 0.05  # of the requests with one method
MUCH_HISTORY = 3  # old revisions for each key

CLOCK_ERROR = 2.0  # seconds; etcd complains from 1 s on, but hosts answer in whole seconds
LEARNER_MINUTES = 10
OLDEST_BACKUP = timedelta(days=7)  # if the cluster file does not say how often
UNFINISHED_UPGRADE = timedelta(hours=24)
MANY_RESTARTS = 3
JUST_STARTED = 120  # seconds, in which the log of a member that works is read for earlier crashes
LAST_HOUR = 3600  # seconds, in which restarts that no command has caused are a fault
STABLE = timedelta(days=1)  # a member that has run for so long is not crash-looping
DISK_RESERVE = 256 * MIB  # the log is written in files of 64 MB that are allocated beforehand
FILES_SHARE = 0.8  # of the files that a process may open
