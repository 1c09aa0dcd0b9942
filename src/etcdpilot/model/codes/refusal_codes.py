"""The codes of refusals that neither a promise nor a finding describes."""

from etcdpilot.model.advice import Act
from etcdpilot.model.codes.explanation import Explanation

REFUSALS: dict[str, Explanation] = {
    # Confirmation and approval
    "REF-001": Explanation(
        "A confirmation is missing",
        "The command needs a yes, or the name of the cluster or host, and did not get it.",
        "It changes, stops or deletes something that others may use.",
        "Run it in a terminal, or pass the option that the message names.",
    ),
    "REF-002": Explanation(
        "The change was declined or stopped",
        "Somebody answered no, or asked the command to stop between two steps.",
        "The remaining steps were not carried out.",
        "To continue, run the same command again.",
    ),
    "REF-003": Explanation(
        "A member would be removed without confirmation",
        "The cluster file no longer lists a voter.",
        "Its line may be missing by mistake.",
        "Add the line again, or run `etcdpilot member remove NAME`.",
    ),
    "REF-004": Explanation(
        "A change waits for a person",
        "The operator or the automatic maintenance may not make this change by itself.",
        "The cluster stays as it is until somebody decides.",
        "Read the plan or the reason. Then approve the change, or make it by hand.",
    ),
    "REF-005": Explanation(
        "No plan waits for approval",
        "The plan is approved already, or the operator has made none.",
        "An approval is valid for one plan only.",
        "Read the status of the EtcdCluster.",
    ),
    "REF-006": Explanation(
        "An automatic change is postponed",
        "The change is not allowed now, or is no longer needed.",
        "It was not carried out.",
        "Wait for the next run, which decides again.",
    ),
    # The command does not fit the cluster
    "REF-007": Explanation(
        "An operation is not finished",
        "An operation such as a restore or a CA rotation is still open.",
        "Another change would start from a half-changed cluster.",
        "Finish it with the command in the message.",
    ),
    "REF-008": Explanation(
        "Other changes are due first",
        "The cluster differs from its cluster file.",
        "This command would make changes that you did not ask it for.",
        "Run `etcdpilot apply` first.",
    ),
    "REF-009": Explanation(
        "Another program manages this",
        "kubeadm, k3s, RKE2, k0s, a chart or the operator owns what would change.",
        "It would undo the change, or fail because of it.",
        "Make the change with that program, as the message says.",
    ),
    "REF-010": Explanation(
        "The command needs the hosts of the members",
        "The members run in pods, or etcdpilot has no access to their hosts.",
        "etcd's API alone cannot do this.",
        "Use the other way that the message names.",
    ),
    "REF-011": Explanation(
        "The command does not apply to this situation",
        "For example, a running cluster needs no rescue, and a cluster without TLS has no CA to rotate.",
        "The command would achieve nothing, or do harm.",
        "Use the command in the message.",
    ),
    "REF-012": Explanation(
        "A setting does not match the existing member",
        "The cluster file has another name, service or option than the member.",
        "etcdpilot cannot change this setting of an existing member.",
        "Write the member's present value into the cluster file.",
    ),
    "REF-013": Explanation(
        "The release of etcd is not available",
        "The source of the binaries does not have the wanted release.",
        "The change would fail after it has begun.",
        "Put the release there, or correct `etcd.source` or `etcd.version`.",
    ),
    # Hosts and addresses
    "REF-014": Explanation(
        "A host lacks what etcdpilot needs",
        "Its systemd is too old, a tool is missing, or the directory for binaries is read-only.",
        "The member could not be installed or started.",
        "Correct the host, or change the setting that the message names.",
    ),
    "REF-015": Explanation(
        "A disk has too little free space",
        "A start, a defragmentation, a restore, a rebuild or a rejoin needs more space than is free.",
        "etcd crashes when it cannot write.",
        "Free space on that host. If kept copies of old data fill the disk, run `etcdpilot backup prune --kept-copies`.",
    ),
    "REF-016": Explanation(
        "A port is in use",
        "Another process has a port that is needed.",
        "The member or the dashboard would not start.",
        "Stop that process, or choose another port.",
    ),
    "REF-017": Explanation(
        "A member has no usable address",
        "Its address is missing, ambiguous, blocked, or valid only on its own host.",
        "The other members could not reach it.",
        "Open its peer port, correct its `interface` in the cluster file, or run `etcdpilot member update NAME HOST`.",
    ),
    "REF-018": Explanation(
        "A certificate would be invalid by the clock of a host",
        "The time on that host is outside the dates of the certificate.",
        "Its TLS handshakes would fail.",
        "Correct the clock.",
    ),
    "REF-019": Explanation(
        "A file that starts a member cannot be used",
        "Its static pod manifest is missing, or its environment file sets options that it must not set.",
        "The member would not start.",
        "Restore or correct the file that the message names.",
    ),
    "REF-020": Explanation(
        "The endpoint is a gRPC proxy",
        "The proxy hides the member list.",
        "etcdpilot cannot verify that a change is safe.",
        "Use the client URL of a member.",
    ),
    "REF-021": Explanation(
        "Discovery cannot form this cluster",
        "The service or the token cannot be used, or the token is for other members.",
        "The members would wait forever, or join the wrong cluster.",
        "Check the service, and use a new token for the right number of members.",
    ),
    # Certificates
    "REF-022": Explanation(
        "Clients could join as members",
        "One CA would sign the certificates of both clients and peers.",
        "Whoever has a client certificate could change all data.",
        "Use a separate CA for peers.",
    ),
    "REF-023": Explanation(
        "A CA cannot be used",
        "It has expired, is not fit to sign, or is the one that the rotation should replace.",
        "The members would not get the certificates that they need.",
        "Name another CA in the cluster file, or run the command in the message.",
    ),
    "REF-024": Explanation(
        "The key of a CA is missing",
        "The key is not where the certificates would be signed.",
        "No certificate can be issued that the members trust.",
        "Copy or import the key. If it is lost, replace the CA.",
    ),
    "REF-025": Explanation(
        "Certificates are missing",
        "etcdpilot does not issue the certificates of this cluster, and has not got them.",
        "A member cannot start without them.",
        "Have them signed, then install or import them.",
    ),
    "REF-026": Explanation(
        "A certificate would be rejected",
        "Its dates, names, key or issuer do not fit its use.",
        "Connections to or from the member would fail.",
        "Have it issued again, with what the message asks for.",
    ),
    "REF-027": Explanation(
        "Clients still need the old CA",
        "They do not use a certificate of the new CA yet.",
        "The last phase of the rotation would lock them out.",
        "Give them their new certificates, then run `etcdpilot pki rotate-ca` again.",
    ),
    # Authentication
    "REF-028": Explanation(
        "etcdpilot cannot log in as root",
        "etcd refuses its login now, or would after the change.",
        "Only root may manage a cluster with authentication.",
        "Use a client certificate with the common name root, or the login that the message asks for.",
    ),
    "REF-029": Explanation(
        "Authentication would lock out clients",
        "A consumer cannot get its login, or this release hides the member list from clients.",
        "They would lose their access.",
        "Start the consumer's host or upgrade etcd, as the message says.",
        does=(Act.UPGRADE,),
    ),
    "REF-030": Explanation(
        "The cluster has users that the cluster file lacks",
        "With `auth`, etcdpilot would remove them.",
        "Their clients would lose their access.",
        "Add them to `auth`, or remove them from the cluster.",
    ),
    "REF-031": Explanation(
        "The password of a user is not on this machine",
        "The change needs a password that the state does not have.",
        "A new one would lock out the clients that use the present one.",
        "Provide the password or replace it, as the message says.",
    ),
    "REF-032": Explanation(
        "Members may not take backups",
        "With authentication, only root may take a snapshot. The members have no certificate of root.",
        "Their scheduled backups would fail.",
        "Give them such a certificate, or take the backups from another machine.",
    ),
    # Adoption
    "REF-033": Explanation(
        "It is not clear which etcd to adopt",
        "A host has no etcd or several, or the options, release or identity of a member cannot be read.",
        "A cluster file with a guess could start a member with the wrong data.",
        "Check the hosts that you named, and give what the message asks for.",
    ),
    "REF-034": Explanation(
        "The hosts or pods do not match the member list",
        "A member is missing among them, appears twice, or has left the cluster.",
        "etcdpilot must know how each member runs.",
        "Name exactly one host for each member, or repair the member list first.",
    ),
    "REF-035": Explanation(
        "The members run in a way that cannot be taken over",
        "etcdpilot cannot reproduce how they are started or configured.",
        "They would not work after a restart or a move.",
        "Change what the message names, or restore a backup into a new cluster.",
    ),
    "REF-036": Explanation(
        "An adopted member still runs with its original files",
        "etcdpilot installs its own files when it first restarts the member.",
        "This change needs those files.",
        "Run `etcdpilot restart`.",
    ),
    "REF-037": Explanation(
        "The new members do not fit the chart",
        "Their TLS mode or their auth tokens differ from those of the old members. Or only the old pods "
        "have a NetworkPolicy.",
        "Clients would fail during the move, or every pod could reach the data.",
        "Write the setting from the message into the cluster file, or create a NetworkPolicy for the new "
        "pods.",
    ),
    # Backups and recovery
    "REF-038": Explanation(
        "A snapshot cannot be used",
        "It is damaged, incomplete or not trusted, or it cannot be decrypted.",
        "A restore could give wrong data.",
        "Do what the message says, or choose another one from `etcdpilot backup list`.",
    ),
    "REF-039": Explanation(
        "The snapshot is of another cluster",
        "Its member list does not belong to this cluster.",
        "A restore would replace all keys with those of the other cluster.",
        "Choose another snapshot. If you mean this one, pass the option in the message.",
    ),
    "REF-040": Explanation(
        "The snapshot of an unfinished restore is gone",
        "The file cannot be read, or has changed.",
        "All members must get the same data.",
        "Put the file back, and repeat the restore.",
    ),
    "REF-041": Explanation(
        "The recorded changes cannot be used",
        "A segment or its snapshot is missing, damaged or not authentic.",
        "The data of that moment cannot be rebuilt.",
        "Choose another moment or store. `etcdpilot backup list` shows them.",
    ),
    "REF-042": Explanation(
        "No member has data in its data directory",
        "No member that can be reached has the present data of this cluster.",
        "A recovery needs the data of at least one member.",
        "Restore a kept copy that the refusal names, or run `etcdpilot restore latest`.",
    ),
    "REF-043": Explanation(
        "A recovery, a start or a change of keys would lose writes",
        "A member has writes that the chosen data lacks, or there is no room for a copy of data that could not be compared. "
        "Or another copy contradicts that data, or may be newer and cannot be read. Or `kv import` or `kv undo` "
        "cannot save the keys that it would replace.",
        "They may have been acknowledged.",
        "Choose the newer data, make room, or pass `--accept-data-loss`.",
    ),
    "REF-044": Explanation(
        "An etcd still runs with the old data",
        "A restore, a salvage or the start of a restored cluster needs that member stopped.",
        "It could accept writes that the result would lack.",
        "Stop it, and run the same command again.",
        does=(Act.STOP,),
    ),
    # This machine and its files
    "REF-045": Explanation(
        "Another machine manages the cluster",
        "That machine has taken over the state.",
        "Two machines with different states would undo each other's changes.",
        "Work on that machine, or run `etcdpilot state take-over` here.",
    ),
    "REF-046": Explanation(
        "Existing files would be changed",
        "The output exists already, or would be written into the input.",
        "What is there may still be needed.",
        "Choose another name or directory.",
    ),
    "REF-047": Explanation(
        "Other users can change a trusted file",
        "The file, or a directory above it, is writable by somebody else.",
        "They could make etcdpilot run their programs or trust their keys.",
        "Correct the owner and the mode, or move the file.",
    ),
    "REF-048": Explanation(
        "The command runs as the wrong user",
        "It needs root, or must not run with sudo.",
        "It would fail, or leave files that you cannot change.",
        "Run it as the message says.",
    ),
    "REF-049": Explanation(
        "A file cannot be corrected automatically",
        "The corrections would change something else, too.",
        "The member could start with other options than you meant.",
        "Correct the findings by hand.",
    ),
    "REF-059": Explanation(
        "The members' keys could not be compared",
        "A member is going to get a vote, or to give up its data, and the keys of a voter could not be read.",
        "A new member copies the leader. If the leader's data is wrong, that copy could give the wrong data a quorum.",
        "Run the command again when `etcdpilot doctor --compare-data` can read that voter, or remove the voter first.",
    ),
    "REF-060": Explanation(
        "A member is stopped for maintenance",
        "The change restarts or adds members, or needs that member for a quorum.",
        "It could not be completed.",
        "Start the member first: `etcdpilot member start NAME`",
    ),
    "REF-061": Explanation(
        "The restored data would turn authentication off",
        "Authentication is enabled now but not in that data, and no cluster file has the users.",
        "Every client that can connect could read and write all keys.",
        "Use other data, or pass `--without-auth` and enable authentication again afterwards.",
    ),
    "REF-065": Explanation(
        "The certificate is in use",
        "A member, a consumer or etcdpilot itself has a certificate of that name, or its host could not be asked.",
        "Revoking it would lock that one out.",
        "Take the member or the consumer out of the cluster file first, and apply that. Or run "
        "`etcdpilot pki renew`, and then `etcdpilot pki revoke NAME --replaced`.",
    ),
    "REF-066": Explanation(
        "The members would accept revoked certificates",
        "etcdpilot does not issue their certificates, or the cluster file names a list of your own. Or it sets "
        "`listen-client-http-urls`, with which etcd 3.4, 3.5 before 3.5.32 and 3.6 before 3.6.13 do not check "
        "gRPC clients.",
        "A certificate would be called revoked, and still work.",
        "Upgrade etcd, or remove that option. With certificates of others, let their CA revoke them.",
        does=(Act.UPGRADE,),
    ),
    "REF-067": Explanation(
        "The serial number of a certificate is not known",
        "An earlier release has issued it without recording that, and its file is not where it was written.",
        "A revocation list has only serial numbers, so the certificate stays valid.",
        "Put the client's present certificate back where `pki client` wrote it, or run `etcdpilot pki rotate-ca`.",
    ),
    "REF-068": Explanation(
        "The database does not fit into a lower quota",
        "A member would start with a lower `quota-backend-bytes` than the members have now, and the database "
        "already fills it. Without that option, the quota is 2 GiB.",
        "One such member raises the alarm NOSPACE, and the whole cluster refuses writes.",
        "Keep the higher quota, or first delete keys, compact, and run `etcdpilot defrag --all`.",
    ),
    # The state
    "REF-075": Explanation(
        "A newer etcdpilot has written the state",
        "The state, or this copy of it, has a higher format number than this etcdpilot knows.",
        "This etcdpilot could misread it, so it neither reads nor changes it. The members are not affected.",
        "Upgrade etcdpilot on this machine. In Kubernetes, upgrade the operator too.",
    ),
    # Keys and measurements
    "REF-050": Explanation(
        "The dashboard is read-only",
        "It was started without `--allow-changes`.",
        "Its users may only look.",
        "Start it with that option.",
    ),
    "REF-051": Explanation(
        "A key has changed meanwhile",
        "It is no longer at the revision that you saw.",
        "The write would replace somebody else's.",
        "Read it again, and repeat the change.",
    ),
    "REF-052": Explanation(
        "A value is too large",
        "It exceeds the largest request that this etcd accepts.",
        "The key cannot be written.",
        "Raise etcd's option `max-request-bytes`.",
    ),
    "REF-053": Explanation(
        "The cluster is too busy for a measurement",
        "Clients are writing to it.",
        "The measurement could slow them down.",
        "Measure at a quiet time, or pass the option in the message.",
    ),
    "REF-054": Explanation(
        "`undo` has no data to go back to",
        "The event was a rejoin or a correction, which replaced no data of the cluster, or its kept copies are gone. "
        "With `--data-dir`, the member may also be unable to return to its cluster with the kept files.",
        "Nothing was changed.",
        "`etcdpilot undo --list` shows all events. `etcdpilot backup list` also shows the backups.",
    ),
    "REF-055": Explanation(
        "`repair` cannot do what an option asks for",
        "An option such as `--backup` or `--new-host` asks for a repair that is not possible here.",
        "To go on without it would look like a success.",
        "Follow the advice of the refusal, or leave the option out.",
    ),
}
