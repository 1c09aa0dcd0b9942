"""The codes of `doctor`: what it found, why it matters and what to do. See codes.py for the others.

CLU: members and quorum. DATA: keys and space. DISK, HOST: machines. VER: releases. BAK: backups.
TOOL: the cluster file. CONS: programs that use the cluster. AUTH: access.
"""

from etcdpilot.model.advice import Act, Command, mention
from etcdpilot.model.codes.consumer_codes import CONSUMER_CODES
from etcdpilot.model.codes.explanation import Explanation
from etcdpilot.model.codes.pod_codes import POD_CODES
from etcdpilot.model.codes.start_codes import START_CODES
from etcdpilot.model.codes.upkeep_codes import STORE_CODES, TIMER_FINDINGS
from etcdpilot.model.etcd.releases import FLAWS, KNOWN_BAD

DIAGNOSES: dict[str, Explanation] = {
    "CLU-001": Explanation(
        "Endpoints belong to different clusters",
        "The members answer with different cluster IDs. Often one machine was started again with an empty data "
        "directory and `initial-cluster-state: new`, and formed a cluster of its own.",
        "Every member looks healthy by itself, but each cluster has its own keys. Clients write to one and read from the "
        "other.",
        "Decide which cluster holds the right data; a quorum does not show that. Save a backup of the other, "
        "stop it, and add its machine to the right cluster as a new member with an empty data directory.",
        does=(
            Act.STOP,
            Act.SET_ASIDE,
        ),
    ),
    "CLU-002": Explanation(
        "Two clusters have the same identity",
        "Members have the same cluster ID, but separate histories. A package started each with etcd's defaults, one "
        "was started with `--force-new-cluster`, they were restored separately, or some began again without data or "
        "from older disks.",
        "Each may have writes that the others lack. A start could overwrite the only copy, or a replacement set it aside.",
        "Choose the data to keep. This shows the keys of each, and the steps: `etcdpilot doctor`.",
    ),
    "CLU-003": Explanation(
        "The cluster has no quorum",
        "Only a minority of the voting members works. etcd needs a quorum: 2 of 3, or 3 of 5.",
        "etcd accepts no writes, and no linearizable reads.",
        "Start the members that are down. Do not restart the others. Without quorum, a restarted member cannot be "
        "backed up. `etcdpilot repair` starts them, or offers a recovery if most are lost.",
    ),
    "CLU-004": Explanation(
        "A member is down or unreachable",
        "A member does not answer, and takes no part in the cluster. It is called down only if its host or its "
        "ports show that it does not run.",
        "The cluster survives fewer failures. With three members, one more failure stops all writes.",
        "Run `etcdpilot repair`. It starts the member, or asks whether its machine is gone for good.",
    ),
    "CLU-060": Explanation(
        "A member is stopped for maintenance",
        "Somebody has stopped it on purpose, so it is neither started nor replaced automatically.",
        "The cluster tolerates one failure less, and rolling changes are refused.",
        "Start it: `etcdpilot member start NAME`",
    ),
    "CLU-005": Explanation(
        "The cluster has one voter, or an even number",
        "The cluster has a single voting member, or an even number of them.",
        "A single member survives no failure. Four members survive one failure, like three, but have one more machine "
        "that can fail.",
        "Use three or five members: `etcdpilot member add NAME HOST`.",
    ),
    "CLU-006": Explanation(
        "A member was added but has never started",
        "The member list has an entry without a name. Such an entry remains when the new etcd could not start, or when "
        "its peer URL was mistyped.",
        "No other member can join. If the entry counts as a voter, the cluster survives fewer failures.",
        "Start it if its address is right. Otherwise remove it with `etcdpilot member remove ID`.",
    ),
    "CLU-007": Explanation(
        "A member remains a learner",
        "A new member copies the data as a learner, and gets a vote afterwards. This one was not promoted, does not "
        "answer, or does not catch up.",
        "etcd accepts one learner at a time, so no other member can join. A learner has no vote.",
        "If it has caught up, promote it with `etcdpilot member promote`. Otherwise look at its log, or remove it "
        "with `etcdpilot member remove NAME`. One that etcd lists as a voter cannot be promoted, and must rejoin.",
    ),
    "CLU-009": Explanation(
        "A removed member still runs",
        "An etcd answers at this address, but the cluster does not list it as a member.",
        "Clients that still use it get old values.",
        "Stop it, disable its service and rename its data directory. Remove its address from the clients.",
        does=(
            Act.STOP,
            Act.SET_ASIDE,
        ),
    ),
    "CLU-010": Explanation(
        "Several members can fail together",
        "Too many voters share one machine, hypervisor, disk or zone. If it fails, the cluster loses its quorum.",
        "Three members on one machine are no safer than one member.",
        "Move members, so that no single failure takes half of the voters or more.",
    ),
    "CLU-011": Explanation(
        "Members cannot reach each other, or a firewall blocks a port",
        "Two members, or their hosts before a first start, cannot connect to each other. Or only a "
        "member's own host reaches its client port, and no client on another host is connected.",
        "In a cluster of three members, the cluster stops if the third one fails.",
        "Check the firewall between the two hosts (port 2380), their peer certificates with `etcdpilot pki status`, "
        "and the peer URLs in the member list.",
    ),
    "CLU-012": Explanation(
        "The leader changes often",
        "etcd elected several new leaders within a short time, or one every hour.",
        "Writes are not possible during an election. Clients that wait for etcd may fail over or restart.",
        "Look for slow disks, a slow network, and machines that are overloaded or paused, such as by live migration.",
    ),
    "CLU-013": Explanation(
        "The leader has the slowest disk",
        "Another member writes its log several times faster than the leader.",
        "Every write waits for the leader's disk. etcd does not move the leadership to a faster member by itself.",
        "Move it by hand: `etcdpilot member move-leader NAME`. Then find out why the disk is slow.",
    ),
    "CLU-014": Explanation(
        "A member runs with --force-new-cluster",
        "The option is meant for one start after a lost quorum. It is still in the service or manifest.",
        "At its next restart, the member removes all others and goes on alone.",
        "Remove the option from the service before anything restarts.",
    ),
    "CLU-015": Explanation(
        "Pre-vote is switched off",
        "The member runs with `--pre-vote=false`.",
        "When it returns after a network failure, it forces an election, and writes pause.",
        "Remove the option, and restart the member.",
        does=(Act.RESTART,),
    ),
    "CLU-016": Explanation(
        "A member would start a cluster of its own",
        "The member was started with `initial-cluster-state: new` and with itself as the only initial member. kubeadm "
        "leaves these settings on the first machine. After a rebuild in place, `new` is a danger with any `initial-cluster`.",
        "If its data directory is lost, it starts a new, empty cluster, and clients write to two clusters without noticing.",
        "Set `initial-cluster-state: existing`. etcd reads it only when it starts without data.",
    ),
    "CLU-018": Explanation(
        "A member runs, but cannot be used from here",
        "Other members have a connection to it, but this machine cannot reach its client URL.",
        "Clients on this machine cannot use the member.",
        "Set `advertise-client-urls` to an address that clients reach, or correct the firewall.",
    ),
    "CLU-019": Explanation(
        "The network between members is slow",
        "Peer latency p90 is above 50 ms.",
        "Every write needs a round trip to a quorum. Heartbeats that arrive late cause elections.",
        "Put the members closer together, or raise `heartbeat-interval` and `election-timeout` on all of them.",
    ),
    "CLU-020": Explanation(
        "Writes are waiting",
        "More than 100 writes wait until a quorum has committed them.",
        "Clients time out. From 5000 on, etcd refuses new writes.",
        "Find the client that writes so much, or give the members faster disks.",
    ),
    "CLU-021": Explanation(
        "Members have different timeouts",
        "`heartbeat-interval` or `election-timeout` differ between members.",
        "The member with the shortest timeout starts elections although the leader works.",
        "Set the same values on all members, and restart them one at a time.",
        does=(Act.RESTART,),
    ),
    "CLU-022": Explanation(
        "No member can be reached",
        "All endpoints failed. The members are down, or they reject this client.",
        "Other checks are not possible.",
        "The message names the reason for each endpoint. For example, nothing listens there, the certificate is wrong, "
        "or the URL has http instead of https. Run the command on the host of a member to rule out the network.",
    ),
    "CLU-039": Explanation(
        "The cluster was not examined",
        "No voter has answered a linearizable read, and nothing shows that the quorum is lost.",
        "The cluster may be healthy, or down. It is called healthy only with proof that a quorum serves.",
        "The message names the reason for each member, such as an unknown CA. Any user can give the proof, "
        "also one without a role.",
    ),
    "CLU-023": Explanation(
        "An endpoint does not belong to any member",
        "One of the endpoints that were given does not answer, and no member of the cluster advertises it.",
        "Clients that try it first have to wait. Once all other endpoints in a client's list are gone, the client does "
        "not find the cluster any more.",
        "Correct the list of endpoints, in your command or cluster file and in your clients. `etcdpilot env` prints "
        "the endpoints of the present members.",
    ),
    "CLU-024": Explanation(
        "A member advertises localhost",
        "Its `advertise-client-urls` name `localhost` or `0.0.0.0`.",
        "Clients that ask the cluster for its members, such as Patroni, then look for etcd on their own machine.",
        "Set `advertise-client-urls` to the address of its host, and restart the member.",
        does=(Act.RESTART,),
    ),
    "CLU-025": Explanation(
        "The host of a former member is back",
        "A member was removed or replaced while its host was off, so etcd is still installed there.",
        "It may start at every boot, although it does not belong to the cluster any more.",
        "Free the host: `etcdpilot destroy --only-host HOST`. If the host hangs at boot because it waits for etcd, "
        "this command also lets the boot continue.",
    ),
    "CLU-026": Explanation(
        "A member has no leader, or does not answer reads",
        "The member runs, but is cut off from the quorum, or does not keep up with it. Often its disk hangs. Its "
        "health checks and its metrics may still look good.",
        "Clients that use it get errors, and the cluster survives fewer failures.",
        "Look at its host: `dmesg` shows errors of the disk. Then check its connection to the other members.",
    ),
    "CLU-027": Explanation(
        "Members from before a restore or recovery are back",
        "Their hosts could not be reached during `restore` or `recover quorum`, so they still have the old data and "
        "the old cluster ID.",
        "If they are a quorum of the old cluster, they accept writes that this cluster never gets.",
        "`etcdpilot apply` stops them and renames their data. Those that the cluster file names join as new members. "
        "If they have writes that this cluster lacks, you choose which history stays.",
    ),
    "CLU-028": Explanation(
        "The member list has an outdated peer URL",
        "The member listens at another peer URL than the member list says. etcd reads `initial-advertise-peer-urls` "
        "only at the first start. Or the list has a loopback address, although the cluster spans hosts.",
        "Other members cannot connect to it, and no new member can join.",
        "Correct the list: `etcdpilot member update NAME HOST`. If the list is right, correct the member's "
        "`listen-peer-urls`.",
    ),
    "CLU-029": Explanation(
        "An advertised client URL does not work",
        "The member answers etcdpilot, but not at a client URL that it has in the member list.",
        "Clients that take their endpoints from the member list fail, such as Patroni and `etcdctl --cluster`.",
        "If it is a warning, correct `advertise-client-urls`. If it is a note, the URL may work from other machines.",
    ),
    "CLU-030": Explanation(
        "An endpoint is a load balancer, a proxy or a forwarded port",
        "No member advertises this endpoint. Several members answer there, or one whose own URL cannot be reached.",
        "The cluster is not affected. Checks and changes that need a connection to each member may not be possible.",
        "Nothing. For those, run the command where the client URLs of the members can be reached.",
    ),
    "CLU-050": Explanation(
        "The member list has peer URLs with the wrong scheme",
        "The list says http and the peer port uses TLS, or the reverse. Usually the members were restarted with "
        "other options, without `member update`.",
        "Members connect to the URLs in the list, so they do not reach each other.",
        "Without a quorum, restart the members with their former peer URLs. Then change one at a time: "
        "`etcdpilot member update NAME URL`, and a restart with the new options.",
        does=(Act.RESTART,),
    ),
    "DATA-001": Explanation(
        "A member has lost its data",
        "The member is in the member list and does not run. Its data directory is empty, or contains older data than "
        "before.",
        "A member that starts like this can help elect a leader that lacks acknowledged writes. These writes would be lost, "
        "without any alarm.",
        "Do not start it. `etcdpilot repair` lets it rejoin as a new member.",
    ),
    "DATA-002": Explanation(
        "Members hold different data",
        "At the same revision, members have different hashes of their data. Or a member lacks the latest writes: after a "
        "linearizable read, it has a lower revision than another had before.",
        "What a client reads depends on the member that it asks. etcd notices this only if its corruption checks are "
        "enabled. By default they are not.",
        "Save a backup of every member. Then replace the member that differs from the others: "
        "`etcdpilot member replace NAME`.",
    ),
    "DATA-003": Explanation(
        "Members have different revisions",
        "Two members have applied the same log entries, but count different revisions.",
        "That is possible only if their data differ.",
        "Save a backup of every member, compare them with `etcdpilot backup diff BEFORE AFTER`, and replace the "
        "member that is wrong.",
    ),
    "DATA-004": Explanation(
        "etcd has raised the alarm CORRUPT",
        "etcd compared its members and found different data.",
        "The cluster refuses writes until the alarm is disarmed.",
        "`etcdpilot repair` compares the members, and disarms the alarm once they have the same data.",
    ),
    "DATA-005": Explanation(
        "The database is full",
        "A member has reached `quota-backend-bytes`, and etcd has raised the alarm NOSPACE.",
        "The cluster refuses writes; reads and deletions work. The alarm remains even if there is room again.",
        "`etcdpilot repair` frees space and disarms the alarm.",
    ),
    "DATA-006": Explanation(
        "The database is nearly full",
        "A member's database fills more than 75 % of `quota-backend-bytes`.",
        "At the quota the whole cluster refuses writes.",
        "If much of the database is free space: `etcdpilot defrag`. Otherwise delete keys, let etcd compact its "
        "history more often, or raise the quota.",
    ),
    "DATA-007": Explanation(
        "Much of the database is free space",
        "45 % of the file are free, and at least 100 MiB or 5 % of the quota. In a file that is nearly full, 10 % of the quota "
        "are enough. etcd reuses this space, but does not return it.",
        "It counts towards the quota, and makes backups and restarts slower.",
        "`etcdpilot defrag` returns it, one member at a time.",
    ),
    "DATA-008": Explanation(
        "The history is not compacted",
        "etcd has kept every old value for more than 100,000 revisions.",
        "The database grows until it is full.",
        "Set `auto-compaction-mode: periodic` and `auto-compaction-retention: 1h`. In a cluster of Kubernetes, the API "
        "server compacts every five minutes: check that it runs.",
    ),
    "DATA-009": Explanation(
        "A member runs with --unsafe-no-fsync",
        "The member acknowledges writes before they are on its disk.",
        "A power cut loses acknowledged writes, and can damage the data.",
        "Remove the option, and restart the member.",
        does=(Act.RESTART,),
    ),
    "DATA-011": Explanation(
        "The quota is larger than recommended",
        "`quota-backend-bytes` is more than 8 GiB.",
        "Members with a large database take long to start, to join and to recover.",
        "Lower the quota, and keep large or numerous values somewhere else.",
    ),
    "DATA-012": Explanation(
        "The disk is nearly full",
        "The disk of the data directory has less room than etcd needs for its log and for a second copy of the database.",
        "etcd stops when its disk is full. Without room for a copy, a database cannot be defragmented.",
        "Free space on this disk, or enlarge it. If kept copies fill it, run `etcdpilot backup prune --kept-copies`.",
    ),
    "DATA-013": Explanation(
        "What fills the database",
        "Keys and their history take more than half of the quota. The finding names the largest prefixes. Its sizes are "
        "estimates, and it cannot tell the prefixes of deleted keys.",
        "At the quota the whole cluster refuses writes.",
        "If old revisions fill it: `etcdpilot recover nospace --keep-history 0`. Otherwise delete keys first, or "
        "raise the quota. For exact sizes, also of deleted keys: `etcdpilot backup show latest --sizes`.",
    ),
    "DATA-014": Explanation(
        "A Kubernetes object cannot be decoded",
        "A value of kube-apiserver is not valid protobuf, JSON or CBOR, or has the wrong kind. Encrypted values are not "
        "checked.",
        "kubectl cannot read, change or delete the object. Lists of its resource fail, and so do its controllers.",
        "Write an older value back, from etcd's history or from a backup, or delete the key and create the object again. "
        "The finding has the commands.",
    ),
    "DATA-015": Explanation(
        "A test write failed",
        "Members answer reads and no alarm is raised, but a key could not be written and deleted in time.",
        "The writes of clients probably fail too.",
        "Look for slow disks and for a client that writes too much, and read the log of the leader. To repeat the "
        "test: `etcdpilot doctor --deep`.",
    ),
    "DISK-002": Explanation(
        "A disk is slow",
        "WAL fsync p99 is above 16 ms, or backend commit p99 is above 32 ms.",
        "Every write waits for the disks. When they stall for a second, the cluster elects a new leader.",
        "Give etcd an SSD that nothing else uses. On a virtual machine, check the storage of the hypervisor, and the "
        "limits that it sets.",
    ),
    "DISK-003": Explanation(
        "The data is on a file system that does not suit etcd",
        "The data directory is in memory (tmpfs), or on a network file system.",
        "Data in memory is gone after a restart of the machine. Over a network every write is slow, and etcd may fail "
        "to lock its files.",
        "Move the data to a local disk with ext4 or xfs: set `hosts.paths.data` in the cluster file, then run "
        "`etcdpilot apply`.",
    ),
    "HOST-001": Explanation(
        "A clock is wrong",
        "The clock of this host differs from those of the other members.",
        "New certificates are refused, and leases expire too early or too late after an election.",
        "Switch on time synchronisation: " + Command.shell("timedatectl set-ntp true") + ".",
    ),
    "HOST-002": Explanation(
        "etcd has too many open files",
        "etcd has opened more than 80 % of the files and connections that it may open.",
        "It keeps 150 files for itself. Once clients have the rest, it answers no new one, but still votes.",
        "Set `LimitNOFILE=65536` in its service. Look for a client that opens many connections.",
    ),
    "HOST-003": Explanation(
        "etcd is crash-looping",
        "systemd or the kubelet has restarted etcd several times.",
        "After each restart, the member is unavailable until it has caught up.",
        "The message names the cause if the log contains it. Otherwise look at the log: "
        + Command.shell("journalctl -u etcd")
        + ".",
    ),
    "HOST-004": Explanation(
        "The service does not start with the machine",
        "The service of etcd runs, but is not enabled.",
        "After a restart of the machine, the member stays down.",
        "`etcdpilot apply` enables it.",
    ),
    "HOST-005": Explanation(
        "An option does not exist",
        "A variable begins with `ETCD_`, but etcd has no such option. etcd ignores it, apart from a line in its log.",
        "The intended setting is not active. `ETCD_AUTO_DEFRAG_MODE`, for example, never existed.",
        "Correct the name, or remove the variable. `etcdpilot lint FILE` finds such errors in files.",
    ),
    "HOST-006": Explanation(
        "Membership changes are not checked",
        "The member runs with `--strict-reconfig-check=false`.",
        "etcd then accepts changes that cost the quorum.",
        "Remove the option, and restart the member.",
        does=(Act.RESTART,),
    ),
    "HOST-007": Explanation(
        "The machine is weaker than etcd recommends",
        "etcd recommends two to four processor cores, 8 GB of memory, and an SSD that nothing else uses.",
        "Slow machines cause elections, during which writes are not possible.",
        "Move the member to a better machine: `etcdpilot member replace NAME HOST`.",
    ),
    "HOST-011": Explanation(
        "The etcd binary was changed",
        "The etcd on the host is not the one that was installed, or users other than root can change it.",
        "After the next restart, it may fail to start, or do something else.",
        "`etcdpilot apply` installs it again.",
    ),
    "HOST-012": Explanation(
        "A host does not find another one by its name",
        "The cluster file names members by host names, and a host cannot resolve one of these names.",
        "The member on this host cannot reach the member with this name.",
        "Add the name to DNS or to `/etc/hosts` on that host, or write IP addresses in the cluster file.",
    ),
    "HOST-013": Explanation(
        "There is no route to a member",
        "SSH reaches its host, but its client port is unreachable, and sshd refuses TCP forwarding.",
        "etcdpilot cannot check, back up or change the member. It may serve its clients all the same.",
        "Open the client port for this machine, or set `AllowTcpForwarding local` and `DisableForwarding no` "
        "in sshd_config.",
    ),
    "HOST-014": Explanation(
        "A host does not have the address of its member",
        "The member would listen on an address that no interface of its host has, such as a public one behind NAT.",
        "etcd does not start.",
        "Keep `host` for SSH, and set `address` of the member to the private address.",
    ),
    "HOST-015": Explanation(
        "Purging an unused package would delete a member's data",
        "The host has etcd-server of Debian or Ubuntu, installed or only removed, and the data is in /var/lib/etcd.",
        "A purge deletes that directory. On all hosts at once, it leaves only the backups.",
        "Delete the package's scripts prerm and postrm, and hold the package.",
    ),
    "HOST-016": Explanation(
        "A directory of a host does not suit its member",
        "The service's user cannot enter it, root cannot write to it, it is full, or it is mounted with noexec.",
        "etcd could not be installed or started, so `apply` changes nothing.",
        "Correct the mode or the mount, or choose other directories below `hosts.paths`.",
    ),
    "BAK-001": Explanation(
        "There is no recent backup",
        "The last verified backup is more than twice as old as `backup.schedule` in the cluster file allows.",
        "What was written after the last one cannot be restored.",
        "Take one with `etcdpilot backup save`, and check why the schedule does not run. Snapshots that members take "
        "of themselves count only if the cluster file names no store.",
    ),
    "BAK-003": Explanation(
        "A backup schedule is not installed",
        "The cluster file asks for regular backups, but nothing takes them. Or the members take no snapshots, because "
        "authentication is enabled and they have no certificate of root.",
        "There will be no backup when one is needed.",
        "`etcdpilot upkeep install` installs the schedule.",
    ),
    "BAK-004": Explanation(
        "A backup on a member's host failed",
        "The members take backups with a timer on their hosts, and the last one failed on this host.",
        "This host has only older backups. If it happens on all hosts, recent changes are in no backup.",
        Command.shell("journalctl -u etcd-backup")
        + " on the host shows the reason. If `doctor` also reports that the cluster differs from its cluster file, "
        "run "
        + Command("apply")
        + " first. "
        + Command.shell("systemctl start etcd-backup")
        + " on the host tries again.",
    ),
    "BAK-032": Explanation(
        "No copy of the data is off the members' hosts",
        "Nothing takes backups to a store, and none was saved from this machine in the last 7 days.",
        "The members' own snapshots undo a mistake, but they are lost together with the hosts.",
        "Run `etcdpilot upkeep install --store URL --recovery-key FILE`. If you can afford to lose the data, or "
        "something else copies it, run `etcdpilot upkeep run --only doctor`, and `etcdpilot upkeep accept BAK-032`.",
    ),
    "BAK-033": Explanation(
        "A member has skipped its snapshot",
        "The snapshot would have taken disk space that etcd or a restore needs.",
        "This host has only older snapshots. If it happens on all hosts, recent changes are in none.",
        "Free some space on that disk, or name a larger one in `backup.on-members.directory`.",
    ),
    "BAK-034": Explanation(
        "A member's newest snapshot is damaged or old",
        "Its SHA-256 has changed since it was saved, or it is more than twice as old as the schedule allows.",
        "Only another member's snapshot or an older one can be restored.",
        Command.shell("systemctl start etcd-backup")
        + " on the host takes a new one. After damage, check the disk.",
    ),
    **STORE_CODES,
    **TIMER_FINDINGS,
    "TOOL-001": Explanation(
        "A change was interrupted",
        "The last change of the cluster stopped in the middle of a step, and there are steps left.",
        "Only a part of the change is done. In the middle of a restore or recovery, the cluster is down.",
        "`etcdpilot apply` finishes it. A restore or recovery is finished by its own command.",
    ),
    "TOOL-009": Explanation(
        "An operation is not finished",
        "A CA rotation or another operation of several stages was begun, and waits for its own command.",
        "During a rotation, the old CA is still trusted. Some other changes are refused meanwhile.",
        "Run the command that the finding names.",
    ),
    "TOOL-002": Explanation(
        "The cluster differs from its cluster file",
        f"{mention('apply')} would change something.",
        "Somebody changed the file without applying it, or changed a host by hand.",
        "`etcdpilot plan` shows the differences.",
    ),
    "TOOL-003": Explanation(
        "Something keeps apply from working",
        f"{mention('apply')} would refuse to change the cluster at the moment.",
        "You cannot change, upgrade or repair the cluster with it until this is solved.",
        "The message names the cause.",
    ),
    "TOOL-004": Explanation(
        "The cluster does not exist",
        "There is a cluster file, but its cluster was not created completely, or it was destroyed.",
        "There is nothing to diagnose.",
        "`etcdpilot apply` creates the cluster. `etcdpilot check hosts` checks its hosts before that. "
        "Beside the backups of a lost cluster, restore that, or pass `--empty`.",
    ),
    "TOOL-005": Explanation(
        "The state or the cluster file of this machine is outdated",
        "The cluster was changed from another machine, or from another clone, after this copy was made.",
        "A change from here could revert that one, so it is refused. Members may only seem to be down.",
        "The message shows the edit that the cluster file needs, and the machine that has the newer state.",
    ),
    "TOOL-006": Explanation(
        "The shared state cannot be used",
        "The store in `state.store` does not answer, or its state is missing, damaged, not signed or rolled back.",
        "No command can change the cluster, and certificates are not renewed.",
        "Do what the finding says. `etcdpilot state revert` repairs a state that is damaged or was rolled back.",
    ),
    "TOOL-007": Explanation(
        "etcdpilot cannot open the cluster",
        "Its state, or a key that it needs, is missing, damaged or out of reach.",
        "The members may work, but no command can repair them.",
        "Do what the finding says. The other findings rest only on the members and their hosts.",
    ),
    "TOOL-008": Explanation(
        "A running change has taken a member out of service",
        "A command of etcdpilot restarts, adds or replaces it at this moment.",
        "The cluster tolerates fewer failures meanwhile.",
        "Wait until the command has ended.",
    ),
    **CONSUMER_CODES,
    **START_CODES,
    **POD_CODES,
    "VER-001": Explanation(
        "The release has known bugs",
        "etcd's changelogs and security advisories name bugs in this release.",
        "The message names the most serious one. In JSON, `details` has all bugs of this release. The list below has "
        "those of all releases.",
        "Upgrade to the newest patch of the same minor release: `etcdpilot upgrade VERSION`.",
        tuple(map(str, sorted((*KNOWN_BAD, *FLAWS), key=lambda flaw: flaw.line))),
    ),
    "VER-002": Explanation(
        "An upgrade was not finished",
        "The members run different minor releases.",
        "New features stay off. Members should run different minor releases only during an upgrade.",
        "Upgrade the remaining members: `etcdpilot upgrade VERSION`.",
    ),
    "VER-004": Explanation(
        "The v2 API is on",
        "The member answers at /v2/keys. It runs with `enable-v2`, or with etcd before 3.4, where that is the default.",
        "Its keys are not in etcd's snapshots. etcd 3.6 does not have this API, and does not start with its data.",
        "Move the clients that use it to the v3 API before the upgrade to 3.6.",
    ),
    "VER-005": Explanation(
        "The release is no longer maintained",
        "etcd's maintainers do not fix bugs in this minor release any more.",
        "Security holes remain open.",
        "Upgrade through every minor release up to a maintained one: `etcdpilot upgrade VERSION`.",
    ),
    "VER-006": Explanation(
        "etcdpilot does not know the release",
        "The release is newer than etcdpilot's table of releases.",
        "Its bugs are not reported. In a new minor release, options, defaults and metrics may have changed too, so "
        "other findings may be missing.",
        "Read etcd's changelog, and look for a newer etcdpilot. `etcdpilot doctor --deep` checks reads, writes and "
        "the data with any release.",
    ),
    "AUTH-001": Explanation(
        "The client port is open to everyone",
        "Clients connect with http. Nothing is encrypted, and clients need no certificate.",
        "Anyone who reaches the port can read and change all keys, unless etcd's access control is enabled.",
        "Switch to TLS with client certificates. Until then, let only trusted machines reach the port.",
    ),
    "AUTH-002": Explanation(
        "Clients need no certificate",
        "The member uses https, but accepts clients without a certificate: it has neither `client-cert-auth` nor "
        "`trusted-ca-file`.",
        "The traffic is encrypted, but anyone who reaches the port can read and change all keys, unless etcd's access "
        "control is enabled.",
        "Set `client-cert-auth: true` and `trusted-ca-file`, and restart the members one at a time.",
        does=(Act.RESTART,),
    ),
    "AUTH-003": Explanation(
        "Members talk to each other without encryption",
        "The client URLs use https, the peer URLs http.",
        "All keys and values pass the network in clear text. Anyone who reaches a peer port can act as a member.",
        "Use https for the peer URLs as well, with `peer-client-cert-auth`.",
    ),
    "AUTH-004": Explanation(
        "The user is not allowed to see the state of the cluster",
        "etcd's access control is on, and it does not let this user see the state of the members.",
        "Nothing else can be checked.",
        "Log in as a user with the role root: `etcdpilot doctor --user root`.",
    ),
    "AUTH-005": Explanation(
        "Authentication differs from the cluster file",
        "It is enabled or disabled against the cluster file, or users, roles or passwords differ. A restore brings back "
        "those of the backup.",
        "Clients are refused, or have access that they should not have.",
        "Describe the users under `auth` in the cluster file, and run `etcdpilot apply`.",
    ),
}
