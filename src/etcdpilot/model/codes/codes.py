"""Every code that messages contain: what it means, why it matters and what to do.

`etcdpilot explain` prints these texts, and the documentation is generated from them. Text in
backticks is something to type or the name of an option.
"""

from etcdpilot.model.advice import Act
from etcdpilot.model.codes.diagnosis_codes import DIAGNOSES
from etcdpilot.model.codes.explanation import Explanation as Explanation
from etcdpilot.model.codes.lint_codes import LINT_FINDINGS
from etcdpilot.model.codes.refusal_codes import REFUSALS

# What etcdpilot promises. A refusal names the promise that the change would break. No message names
# those without `todo`.
PROMISES: dict[str, Explanation] = {
    "I1": Explanation(
        "One cluster, one identity",
        "At one of the addresses, a member of another cluster answers. Or two members would have the same name, or the "
        "state directory is not the one that this cluster was built with.",
        "If the addresses lead to two clusters, every member looks healthy, but each cluster has its own keys. A "
        "change to the wrong cluster can destroy data.",
        "Run `etcdpilot status` and compare the cluster IDs. Correct the addresses and names in the cluster file. If "
        "the cluster was built from another machine, bring its state here with `etcdpilot state import FILE`.",
    ),
    "I2": Explanation(
        "The cluster keeps its quorum",
        "A change would leave fewer running voters than the quorum, or it needs a quorum that is not there now.",
        "Without quorum (2 of 3, 3 of 5) etcd accepts no writes and elects no leader.",
        "Run `etcdpilot repair`. It starts the members that are down, or offers a recovery if most are lost.",
    ),
    "I3": Explanation(
        "Changes keep the fault tolerance where possible",
        "A healthy member would leave before its replacement has joined.",
        "Until the new member votes, the cluster survives fewer failures than usual.",
        "Put the replacement on another host: `etcdpilot member replace NAME HOST`. Or accept the risk: run the "
        "refused command again with `--allow-reduced-redundancy`.",
    ),
    "I4": Explanation(
        "One change at a time",
        "Another change is not finished yet, or a member that your change needs is down.",
        "Two changes at once, such as a new member during a downgrade or during the move to https, can leave members "
        "that cannot talk to each other.",
        "Finish the first change with `etcdpilot apply`, then start the next one. `etcdpilot status` shows what is "
        "down.",
    ),
    "I5": Explanation(
        "New members vote only after they have caught up",
        "A member would get a vote while it is not running, or while too many others are down. etcd before 3.4 has no "
        "learners: there, every new member gets its vote before it runs.",
        "The quorum is counted from all voters, including those that do not answer.",
        "Start the members that are down with `etcdpilot apply`, or remove the new member from the cluster file. "
        "Upgrade etcd to 3.4 before you add a member.",
        does=(Act.UPGRADE,),
    ),
    "I6": Explanation(
        "At most one learner",
        "A second member would join while the first one is still copying the data.",
        "etcd accepts one learner at a time.",
        "Let the first one finish: `etcdpilot apply`. Or remove it: `etcdpilot member remove NAME`.",
    ),
    "I7": Explanation(
        "A member starts only with its own data",
        "The data directory of a member is empty, contains older data than before, or belongs to something else.",
        "A member that has lost its data can help elect a leader that lacks acknowledged writes. These writes would be lost.",
        "Run `etcdpilot repair`: the member then gets its data from the others. If the directory belongs to "
        "something else, give the member another one in `paths.data`.",
    ),
    "I8": Explanation(
        "No healthy member leaves while another is down",
        "A healthy member would leave although another one does not answer.",
        "One more failure would then stop the cluster.",
        "Bring back the member that is down, or replace it: `etcdpilot repair`.",
    ),
    "I9": Explanation(
        "The leader hands over first",
        "The leadership cannot move, because no other voter answers or the cluster has no leader.",
        "If a leader stops before it has handed over the leadership, no writes are possible until a new leader is elected.",
        "Look at the members with `etcdpilot status`, and start those that are down with `etcdpilot apply`.",
    ),
    "I12": Explanation(
        "No member restarts with expiring certificates",
        "A member would restart or join, but certificates have expired or expire soon.",
        "Open connections continue with an expired certificate, but new ones fail. So a member that restarts could not "
        "reach its peers.",
        "Renew the certificates first: `etcdpilot pki renew`. It restarts no member.",
    ),
    "I13": Explanation(
        "Members trust each other at every moment",
        "Some members would refuse the certificates of others, at least while the change is under way.",
        "A member that is refused by the others runs, but does not take part in the cluster.",
        "Replace a CA in phases: `etcdpilot pki rotate-ca`. If the keys of the CAs are lost: "
        "`etcdpilot pki rescue --new-ca`.",
    ),
    "I14": Explanation(
        "Unclear results are checked",
        "When a call to etcd gets no answer, etcdpilot first checks whether it took effect.",
        "Adding a member twice, for example, can cost the quorum.",
        "",
    ),
    "I15": Explanation(
        "The same command finishes what was interrupted",
        "Every step is written to the journal before it begins and after it has ended.",
        "You need not find out how far an interrupted change got.",
        "",
    ),
    "I16": Explanation(
        "One command changes a cluster at a time",
        "A second command that would change the cluster stops and names the first.",
        "Each would plan with members that the other is just changing.",
        "Wait until the first command has finished, and run yours again.",
    ),
    "I17": Explanation(
        "Files are replaced as a whole",
        "A new file is written beside the old one and then renamed.",
        "No program ever reads half a file, even after a power cut.",
        "",
    ),
    "I18": Explanation(
        "Nothing changes if a host that is needed cannot be reached",
        "A host that the change needs cannot be reached, so nothing was changed.",
        "A member on that host may still run. Changing the others without it could split the cluster.",
        "Read the reason in the message, and try to log in to the host with `ssh`. If the machine is gone for good, "
        "put its member on another host: `etcdpilot member replace NAME HOST`.",
    ),
    "I19": Explanation(
        "Only upgrades and downgrades that etcd supports",
        "The wanted release is too far from the present one, is known to lose data, or cannot read the data.",
        "etcd members work together with those of the next minor release only. An older etcd may misread newer data.",
        "Go one minor release at a time. `etcdpilot upgrade VERSION` does that by itself if it can find the "
        "releases. Otherwise the message names the next one.",
    ),
    "I20": Explanation(
        "The upgrade paths to etcd 3.6 and 3.7 are checked",
        "A member is too old for a direct upgrade, still serves the v2 API, or disagrees with the others about "
        "the list of members.",
        "etcd 3.6 does not start on data of the v2 API. After an upgrade from an old 3.5, members that were removed can "
        "come back. Releases before 3.6.11 may not work beside 3.7.",
        "Upgrade to the newest patch first. The message names this release. Copy the keys of the v2 API to v3, then "
        "upgrade with --drop-v2.",
    ),
    "I21": Explanation(
        "Members restart only for options that need it",
        "Options that etcd reads only at its very first start are not changed afterwards.",
        "A restart without an effect would be a risk for nothing.",
        "",
    ),
    "I22": Explanation(
        "Alarms are repaired first",
        "etcd has raised an alarm: the database is full (NOSPACE), or members hold different data (CORRUPT).",
        "Other changes do not repair this, and can make the damage larger. You can only raise the quota, or remove "
        "a dead or damaged member that prevents the repair.",
        "For NOSPACE: `etcdpilot repair`. For CORRUPT: `etcdpilot explain DATA-004`.",
    ),
    "I23": Explanation(
        "No disturbance while a member catches up",
        "While a member copies data from the others, etcdpilot does not restart or defragment any member.",
        "An interruption makes the copy start again. In the past, etcd has also corrupted data when a member was "
        "defragmented during a copy.",
        "Wait until `etcdpilot status` shows the member as a follower, or finish its joining with `etcdpilot apply`.",
    ),
    "I24": Explanation(
        "What belongs to others is left alone",
        "There is an etcd, a member or a directory that this cluster did not create, and the change would touch it.",
        "It may contain data that is still needed.",
        "The message shows what was found. To keep it, use other hosts, ports or paths for this cluster. Otherwise "
        "remove it.",
    ),
    "I25": Explanation(
        "Secrets are not shown",
        "Plans, journals, logs and the arguments of programs contain no keys, passwords or discovery tokens.",
        "Other users of a machine can read arguments and logs.",
        "",
    ),
    "I27": Explanation(
        "Refusals can be checked",
        "A refusal contains its code, the numbers behind it and what to do.",
        "You can judge for yourself whether it is right.",
        "",
    ),
    "I28": Explanation(
        "Clients that use the cluster are not locked out",
        "A client that the cluster file lists under `consumers` cannot be reached, and the CAs "
        "would be replaced. Or it could not use the cluster after the change: Patroni cannot be restarted, APISIX has no "
        "name to verify, or a role lacks the client's prefix.",
        "The client would lose its access, although the cluster works.",
        "Do what the refusal says, and run the same command again. If the consumer is no longer used, remove it from "
        "`consumers`.",
    ),
    "I29": Explanation(
        "A failed change is not rolled out further",
        "A member crashed after it got these settings, and the cluster file still has them.",
        "The other members would crash too, and the cluster would lose its quorum.",
        "Revert the change, or correct it. To try it again, raise `etcd.watch-after-change`.",
    ),
}

# What `etcdpilot pki status`, `pki check`, plans and `dns` report.
FINDINGS: dict[str, Explanation] = {
    "TLS-001": Explanation(
        "The certificate has expired, expires soon, or is not valid yet",
        "Today is outside the dates of the certificate, or fewer than 30 days are left.",
        "With an expired certificate, every new connection is refused. Open connections continue, so a cluster can look "
        "healthy until its next restart.",
        "Run `etcdpilot pki renew`. It restarts no member. If members do not answer any more: "
        "`etcdpilot repair`. kubeadm renews its own files, with `kubeadm certs renew`. If a certificate is not "
        "valid yet, check the clocks of the hosts.",
    ),
    "TLS-002": Explanation(
        "The CA has expired or expires soon",
        "The certificate of the CA expires in less than a year, or has expired.",
        "After that day, no certificate that it signed is accepted, even if the certificate itself is valid for longer.",
        "Replace it in time with `etcdpilot pki rotate-ca`. If it has expired: `etcdpilot repair`.",
    ),
    "TLS-003": Explanation(
        "A name or address is missing from the certificate",
        "Clients or members connect by a name or an IP address that the certificate does not contain.",
        "They refuse the connection.",
        "Add the name to the member's `extra-names` in the cluster file, then run `etcdpilot apply`.",
    ),
    "TLS-004": Explanation(
        "A server certificate lacks a key usage",
        "The certificate does not allow what an etcd server does with it: server authentication, client authentication "
        "and digital signatures.",
        "Without server authentication, clients refuse the member. Without client authentication, gRPC works, but the "
        "HTTP API under /v3/ fails. Patroni and APISIX use this API.",
        "Issue it again with `etcdpilot apply`. With certificates of your own, ask your CA for server and client "
        "authentication.",
    ),
    "TLS-005": Explanation(
        "A peer certificate lacks a key usage",
        "Members use the same certificate to accept connections from peers and to open them. It has to allow both server "
        "and client authentication.",
        "Half of the connections between members fail, but health checks succeed.",
        "Issue it again with `etcdpilot apply`. With certificates of your own, ask your CA for both usages.",
    ),
    "TLS-006": Explanation(
        "A member's own address is missing from its peer certificate",
        "The member connects to its peers from an IP address that its certificate does not contain.",
        "etcd compares the two and refuses the connection, unless the reverse DNS of the address leads to a name in the "
        "certificate.",
        "Add the address to the member's `extra-names` in the cluster file, then run `etcdpilot apply`.",
    ),
    "TLS-009": Explanation(
        "A file is missing, does not fit, or has the wrong permissions",
        "The certificate or its key is missing, or they do not belong together. Or etcd cannot read the key, or too many "
        "users can.",
        "etcd does not start without a readable pair. Anyone who can read the key can act as the member.",
        "`etcdpilot apply` writes the files again with the right permissions. Your own files need mode 600, and must "
        "belong to the user that etcd runs as.",
    ),
    "TLS-010": Explanation(
        "The certificate and the trusted CAs do not match",
        "The certificate was signed by a CA that the members do not trust, or a member trusts a CA that "
        "does not belong to this cluster.",
        "A certificate without a trusted CA is refused. With an additional CA, members also accept all "
        "certificates that it signs.",
        "Run `etcdpilot apply`; it writes the right CAs. Clients of your own get a new certificate with "
        "`etcdpilot pki client NAME --out DIR`.",
    ),
    "TLS-011": Explanation(
        "The member serves a different certificate from the one on its disk",
        "The member was started with other certificate paths than its configuration has now.",
        "It still reads the files at the old paths. A renewed certificate at the new paths has no effect until the "
        "member restarts.",
        "Restart the members one at a time: `etcdpilot restart`.",
    ),
    "TLS-012": Explanation(
        "The key or the signature is too weak",
        "The certificate has an RSA key below 2048 bits, or was signed with SHA-1 or MD5.",
        "Current programs refuse such signatures, and weak keys can be broken.",
        "Issue it again: `etcdpilot pki renew`.",
    ),
    "TLS-014": Explanation(
        "The certificate has the same subject as its CA",
        "Both have the same name, so the certificate looks as if it had signed itself.",
        "etcd accepts it. OpenSSL, curl, Python and most programs not written in Go refuse it.",
        "Give the CA or the certificate another common name, and issue it again.",
    ),
    "TLS-015": Explanation(
        "The certificate expires later than its CA",
        "The CA that signed it expires first.",
        "From that day on the certificate is refused, although its own date is still ahead.",
        "Replace the CA before that day: `etcdpilot pki rotate-ca`.",
    ),
    "TLS-016": Explanation(
        "A client certificate lacks a key usage",
        "The certificate of a client does not allow client authentication.",
        "Members refuse the client.",
        "Issue it again: `etcdpilot pki client NAME --out DIR`.",
    ),
    "TLS-017": Explanation(
        "The common name is not the one that peers accept",
        "`peer-cert-allowed-cn` names one common name, and the certificate of this member has another.",
        "Peers refuse every connection of the member.",
        "Run `etcdpilot apply`; it issues the certificate with the right name. Or correct the option in the cluster "
        "file.",
    ),
    "TLS-018": Explanation(
        "A certificate file from the cluster file cannot be used",
        "The section `tls` of the cluster file names a file that is missing, cannot be read, or holds something else.",
        "The members cannot get their certificates.",
        "Correct the path in the cluster file, or put the file there, then run `etcdpilot apply`.",
    ),
    "TLS-020": Explanation(
        "A member's peer certificate is from another CA",
        "The member has no leader, and its peer port shows a certificate from another CA than the others show.",
        "Two members connect only if each has the CA of the other in its `peer-trusted-ca-file`.",
        "Issue its certificates with the CA of the others, give it their `peer-trusted-ca-file`, and restart it.",
        does=(Act.RESTART,),
    ),
    "TLS-021": Explanation(
        "The members do not share one CA",
        "The files of one host are from another CA than those of the others, or a CA file was replaced while etcd ran.",
        "The member cannot join, or loses its peers with the next connection.",
        "Have the CA of the serving members sign its certificates, give it their CA file, and restart it.",
        does=(Act.RESTART,),
    ),
    "TLS-022": Explanation(
        "A renewed client certificate is not known to be delivered",
        "The files of a client were renewed on this machine, and nobody has confirmed that the client uses them.",
        "A client that has a copy of the former certificate is locked out when that expires.",
        "Copy the three files to the client, then run `etcdpilot pki delivered NAME`. Add `--in-place` if the client "
        "reads them where they were written. For a retired client: `etcdpilot pki forget NAME`.",
    ),
    "TLS-023": Explanation(
        "A member's revocation list is missing or damaged",
        "The file that `client-crl-file` and `peer-crl-file` name is gone, or is not as etcdpilot wrote it.",
        "etcd reads it for every TLS handshake. If it cannot, it refuses all new connections of clients and peers.",
        "`etcdpilot repair` or `etcdpilot apply` writes it again. The member needs no restart.",
    ),
    "TLS-024": Explanation(
        "A member still accepts revoked certificates",
        "Its host was unreachable during `pki revoke`, or that command was interrupted.",
        "Whoever has the key of a revoked certificate can still use this member.",
        "`etcdpilot apply` gives it the list, and restarts it to end the open connections.",
    ),
    "DNS-001": Explanation(
        "A DNS record is missing or wrong",
        "The SRV or address records that the members need for their first start do not match the cluster file.",
        "A member that does not find its peers does not start. A member that finds other peers joins the wrong cluster.",
        "Run `etcdpilot dns records`, and put the records that it prints into the zone.",
    ),
    "DNS-002": Explanation(
        "Some connections by name fail, or will fail after a restart",
        "On one machine, the name of a member resolves to a wrong address, or the certificate of a member does not "
        "contain a name that others use for it.",
        "The message names the machine. Connections from there fail now, or will fail after the next restart.",
        "Correct DNS or `/etc/hosts` on the machine that the message names. If it names a certificate, run "
        "`etcdpilot apply`.",
    ),
}

EXPLANATIONS = {**DIAGNOSES, **FINDINGS, **LINT_FINDINGS, **PROMISES, **REFUSALS}
