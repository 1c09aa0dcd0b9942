"""The codes of `doctor` for members that do not start."""

from etcdpilot.model.advice import Act, Command
from etcdpilot.model.codes.explanation import Explanation

IS_DOWN = "The member stays down, so the cluster tolerates one failure less."
BY_QUORUM = "Keep its data. To let it rejoin a quorum, or to salvage it: " + Command("repair")

START_CODES: dict[str, Explanation] = {
    "CLU-070": Explanation(
        "An option contradicts the member's host, its data or the other members",
        "It is missing, mistyped, or was copied from another member.",
        "The member does not start, is not found, or behaves unlike the others.",
        "Run `etcdpilot repair`, or make the edit that the finding shows and restart the member.",
        does=(Act.RESTART,),
    ),
    "CLU-071": Explanation(
        "A member has not loaded its changed configuration",
        "They were changed after its process had started.",
        "The change takes effect at the next start, also after a crash.",
        "Restart the members one at a time, or revert the change.",
        does=(Act.RESTART,),
    ),
    "CLU-081": Explanation(
        "The next start of a working member would fail",
        "Since it started, its files have got a mistake at which etcd exits, or something that it needs has gone.",
        "The member stays down after the next crash, reboot or upgrade.",
        "Leave it running, and correct what the finding names.",
    ),
    "CLU-085": Explanation(
        "A member works, but cannot connect to a peer",
        "It answers reads, but no request about a lease, which it must pass on to the leader. Or its log shows that "
        "connections with a peer fail now. The usual cause is a name that does not resolve on its host.",
        "Its clients lose their leases and locks, and the cluster may not survive the next failure.",
        "Check DNS, the firewall and the peer certificates where the member runs. Its log has the reason.",
    ),
    "DATA-023": Explanation(
        "The next start of a working member would be without its data",
        "Its data is inside its container, in memory or below /tmp. Or its files now name another directory or volume.",
        "The member starts empty, or with older data. If all members do, the keys are lost.",
        "Leave it running. Save a backup with `etcdpilot backup save FILE`, then follow the finding.",
    ),
    "CLU-072": Explanation(
        "A member has logged a fault in the last hour",
        "The finding has the times and the number of lines, and says whether the fault is over.",
        "A fault that has passed by itself can return. If it hit several members at once, suspect what they share.",
        "Follow the advice of the finding, and read the member's log at those times.",
    ),
    "CLU-073": Explanation(
        "The kubelet reads a second manifest",
        "A copy, such as etcd.yaml.backup, was left in /etc/kubernetes/manifests. The kubelet ignores only names that "
        "begin with a dot.",
        "Edits and upgrades may have no effect, and moving etcd.yaml away does not stop etcd. Commands refuse to stop "
        "the pod.",
        "Compare the files. Keep the right one under its usual name, and move the other out of the directory.",
    ),
    "CLU-074": Explanation(
        "A node of kubeadm has a new address",
        "It got another one from DHCP, or was moved or cloned. Its manifests, certificates and kubeconfig files "
        "have the old one.",
        "etcd cannot listen, or its peers and clients refuse its certificates.",
        "Give the node its old address. Or run the commands of the finding, which replace it in all these files.",
    ),
    "CLU-031": Explanation(
        "A removed member starts with its old data",
        "The ID in its WAL is not in the member list any more. Adding the member again gives it a new ID.",
        "The other members refuse the old ID permanently, and etcd exits.",
        "Rename its data, and let it join as a new member. If it was meant to leave, disable its service.",
        does=(Act.SET_ASIDE,),
    ),
    "CLU-032": Explanation(
        "A new member does not match the member list",
        "It was not added to the cluster, or its `initial-cluster` lists other members than the cluster has.",
        "etcd exits before it joins.",
        "Add it first: `etcdpilot member add NAME HOST`. Start it with the options that this prints.",
    ),
    "CLU-033": Explanation(
        "A member and its peers have different cluster IDs",
        "Its log has `cluster ID mismatch`. One of them has data from another cluster, or from an earlier start.",
        "They do not work together. The log of one member does not tell which data is the right one.",
        "Compare all members: `etcdpilot doctor --host HOST…`.",
    ),
    "CLU-034": Explanation(
        "Another process has the port or the data of a member",
        "etcd cannot listen on one of its ports, or cannot lock its database. Often a second etcd runs there.",
        IS_DOWN,
        "Stop the other process, then start the member.",
    ),
    "CLU-035": Explanation(
        "etcd does not accept the options of a member",
        "An option is unknown to this release, has an invalid value, or names an address that the host does not have.",
        IS_DOWN,
        "Correct the option, then start the member. Its data is not affected.",
    ),
    "CLU-036": Explanation(
        "A member cannot load a certificate or a key",
        "A file is missing, is not PEM, or the key does not belong to the certificate.",
        IS_DOWN,
        "Put the file back, or issue the certificate again with the same CA. Then start the member.",
    ),
    "CLU-037": Explanation(
        "A member crashes, is killed, or its service fails",
        "Its log has an error that etcdpilot knows, or systemd cannot run it, or kills it at a limit. "
        "Or a probe, a watchdog, or a kubelet with another cgroup driver than containerd keeps stopping it.",
        IS_DOWN,
        "Correct what the finding names, then start the member.",
    ),
    "CLU-038": Explanation(
        "A member crashes with an unknown error",
        "Its log has a panic or a fatal line that etcdpilot does not know, and no damage was found in its files.",
        IS_DOWN,
        "Keep its data. Read the lines before this one, and search etcd's bug reports for it.",
    ),
    "DATA-016": Explanation(
        "The database of a member is damaged or missing",
        "`member/snap/db` has an invalid page, is cut off, is gone, or is older than the last raft snapshot.",
        "etcd panics at every start. Its intact pages and the WAL often still have every write.",
        BY_QUORUM,
    ),
    "DATA-017": Explanation(
        "The WAL or a snapshot file of a member is damaged or missing",
        "A record has a wrong checksum, a file is gone or empty, or the WAL ends before the database does.",
        "etcd crashes or hangs at startup. With a WAL that is too short it may also start, and then skip new writes.",
        BY_QUORUM,
    ),
    "DATA-018": Explanation(
        "A member has the data of another member or cluster",
        "Its WAL belongs to another address or cluster. The data was copied or left over, or members swapped addresses.",
        "It cannot join. Two processes with one ID can also vote twice.",
        BY_QUORUM,
    ),
    "DATA-019": Explanation(
        "The release of etcd does not fit the data or the cluster",
        "The data was written by a newer release, or the binary is more than one minor release from the cluster.",
        IS_DOWN,
        "Install the release that it ran before. Leave the data as it is.",
    ),
    "DATA-020": Explanation(
        "A member gets “permission denied” on one of its files",
        "Its data, a certificate or a key belongs to another user. That often follows a restore or a start as root.",
        IS_DOWN,
        "Give the files to the user of its service, then start the member.",
    ),
    "DATA-021": Explanation(
        "The disk of a member is full, read-only, failing or not mounted",
        "etcd crashes when it cannot write its WAL or its database. Without its disk, it may start on the empty "
        "directory below the mount point. If its files are deleted or moved, it serves them until it stops.",
        IS_DOWN,
        "Free space or repair the disk, then start the member. Keep its database and its WAL. Before you mount a "
        "disk over data, mount it elsewhere and look. If it is empty, move the data onto it, one member at a time.",
    ),
    "DATA-022": Explanation(
        "The data of a container is not on a persistent volume",
        "Its data directory is in the container itself, on an anonymous volume, or in a tmpfs.",
        "A new container starts empty. With a tmpfs or `--rm`, a stop is enough to delete the data.",
        "Copy the data to the host and mount it, as the finding says, before any other change.",
    ),
    "DATA-030": Explanation(
        "A container has no keys, but there is data beside it",
        "A mount, the name of a volume or project, or `data-dir` has changed. Or the data is of another etcd.",
        "Clients see an empty store.",
        "If it is its data, create the container again with it.",
    ),
    "DATA-031": Explanation(
        "The cluster lacks the writes of older data on its hosts",
        "Its data was renamed or set aside, or `data-dir` names an empty directory or an earlier copy. "
        "k3s and RKE2 set the data of a removed server aside.",
        "Clients get only what was written since. The old cluster may still serve on other hosts.",
        "Go back to the copy, as the finding says. To go on without it: "
        + Command("repair --accept-data-loss"),
    ),
    "CLU-080": Explanation(
        "A setting of its container keeps a member from working",
        "The finding names it: a mount, port, network, user or variable.",
        "The member is down or unreachable.",
        "Make the printed change.",
    ),
}
