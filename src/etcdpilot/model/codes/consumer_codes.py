"""The codes of `doctor` about the clients of a cluster. Part of diagnosis_codes.py."""

from etcdpilot.model.advice import Act, Command
from etcdpilot.model.codes.explanation import Explanation

CONSUMER_CODES: dict[str, Explanation] = {
    "CONS-001": Explanation(
        "A consumer has outdated endpoints",
        "The API server of Kubernetes, or Patroni, was given endpoints that are not those of the present members.",
        "If all members in its list fail, the client stops, although the cluster works.",
        "Correct its endpoints. `etcdpilot env --for kube-apiserver` and `--for patroni` print them.",
    ),
    "CONS-002": Explanation(
        "A liveness probe restarts etcd when the database is full",
        "The kubelet asks `/health`, which fails while the alarm NOSPACE is raised.",
        "etcd is restarted in a loop, which makes it harder to free space.",
        "Set the path of the probe to `/health?exclude=NOSPACE&serializable=true`.",
    ),
    "CONS-003": Explanation(
        "The HTTP gateway is not served",
        "gRPC works at the client URL, but JSON over HTTP does not. `enable-grpc-gateway` is false, which is the default "
        "of etcd 3.4 with a configuration file, or `listen-client-http-urls` moves it to another port.",
        "Patroni and APISIX use only the gateway.",
        "If a client needs it, set `enable-grpc-gateway: true`, or give the client the other port.",
    ),
    "CONS-004": Explanation(
        "The HTTP gateway cannot connect to its own member",
        "The gateway is a gRPC client of its member, and shows the server certificate as its client certificate. "
        "It also follows `HTTPS_PROXY` in the environment of etcd. All its watches share one connection.",
        "gRPC works, but all requests of Patroni and APISIX fail.",
        "Use a server certificate with the usage “client auth”, signed by a CA in `trusted-ca-file`. With a proxy, add "
        "the member's own address to `NO_PROXY`.",
    ),
    "CONS-005": Explanation(
        "The HTTP gateway refuses a certificate with a common name",
        "While authentication and `client-cert-auth` are on, the gateway answers 400 to every client whose certificate "
        "has a common name.",
        "A certificate that works with etcdctl does not work with Patroni or APISIX.",
        "Give these clients a user with a password, and a certificate without a common name.",
    ),
    "CONS-006": Explanation(
        "A client uses an API that the cluster does not serve",
        "Patroni with the section `etcd` uses the v2 API. APISIX needs the gateway at /v3, which is new in etcd 3.4.",
        "The client cannot use the cluster.",
        "For Patroni, rename the section to `etcd3`. For APISIX, upgrade etcd.",
        does=(Act.UPGRADE,),
    ),
    "CONS-007": Explanation(
        "A client leaks watchers",
        "A member has at least 10,000 watchers, and its average client has more of them than there are keys. Or it has at "
        "least 100,000, and over twice as many as keys and as clients.",
        "Each watcher takes memory, and makes writes to its keys slower. The member can run out of memory.",
        "Restart the client: its watchers end with its connection. Then let it cancel the watches that it no longer "
        "needs. `etcdpilot top` shows their number.",
    ),
    "CONS-008": Explanation(
        "Watchers do not keep up",
        "In two samples, a second apart, at least 100 events or 100 watchers were waiting. A client does not read its events, "
        "or there are more than the member can send.",
        "These clients work with old data. A watcher that falls behind a compaction is cancelled.",
        "Restart the client if it hangs. Otherwise let it watch fewer keys, or write less.",
    ),
    "CONS-009": Explanation(
        "A client leaks leases",
        "At least 5,000 leases have no key. The metrics show only leases that were granted since a member started; "
        + Command("doctor --deep")
        + " counts all.",
        "Leases take memory and space, and many that expire together delay other writes.",
        "Let the client reuse or revoke its leases. Without renewal, they expire after their TTL. Revoke one yourself only "
        "when its client is stopped, because that deletes its keys: "
        + Command.shell("etcdctl lease revoke ID")
        + ".",
    ),
    "CONS-010": Explanation(
        "kubeadm's configuration does not name the members",
        "The ConfigMap kubeadm-config has `etcd.local`, or other endpoints, although the API servers use this cluster.",
        "`kubeadm upgrade` points every kube-apiserver at an etcd that is gone, and no control plane node can join.",
        "Let etcdpilot write `etcd.external`: `etcdpilot apply`.",
    ),
    "CONS-011": Explanation(
        "A kube-apiserver is missing from the consumers",
        "Kubernetes has an API server on a node that the cluster file does not list. It may have joined later.",
        "Nothing renews its client certificate, or tells it about new members.",
        "Add its host to `consumers`, and run `etcdpilot apply`.",
    ),
    "CONS-012": Explanation(
        "Requests of clients fail",
        "Since the members started, at least 10 requests of one method, and one a day, have failed with one gRPC code. "
        "Or a member has logged 10 failed TLS handshakes of one client in two minutes.",
        "A client fails, although the cluster answers. The counters do not tell whether it still does.",
        "Look up the error from the client's log: `etcdpilot explain MESSAGE`.",
    ),
    "CONS-013": Explanation(
        "A member's resource usage is unusually high",
        "Its data and its clients do not explain its memory, goroutines, connections, WAL files or delays.",
        "The member gets slow, or runs out of memory or disk space.",
        "The finding names the option, or what to look for in the clients.",
    ),
    "CONS-015": Explanation(
        "No machine reaches an advertised client URL",
        "etcd listens, but neither its own host nor another connects at this URL, and no remote client is connected.",
        "Clients that use this URL, or take it from the member list, fail.",
        "Compare `advertise-client-urls` with `listen-client-urls` and the addresses of the host. If it is right, "
        "check firewalls and NAT.",
    ),
    "CONS-016": Explanation(
        "A health check or readiness probe fails, although etcd serves",
        "Often it calls a program that the image lacks, such as curl, or has the wrong port, scheme or login.",
        "A Service sends the pod no clients. Compose does not start the services that wait for `service_healthy`.",
        "The finding quotes the check. `etcdctl endpoint health` works in every image of etcd.",
    ),
    "CONS-017": Explanation(
        "The control plane of a kubeadm node is stopped",
        "The manifest of its API server, scheduler or controller manager was moved out of /etc/kubernetes/manifests. "
        "A repair or a restore does that while it works.",
        "etcd may serve, but Kubernetes does not work on this node.",
        "Run the interrupted command again. If there is none, move the manifests back.",
    ),
    "CONS-019": Explanation(
        "The TLS handshakes of a consumer fail now",
        "A member keeps logging failed handshakes from the address of a program that uses the cluster.",
        "etcd serves, but that program cannot use it.",
        "Check its certificate with `etcdpilot pki status`, and the CA file that it trusts. Then restart that client.",
    ),
    "AUTH-007": Explanation(
        "A volume has authentication on, but its release has no password",
        "The chart was installed without a password over the claim of an earlier release. etcd keeps users in its data.",
        "The pod is not ready, and clients without a login are refused.",
        "Keep the claim. Give the release the earlier password, or turn authentication off with it.",
    ),
    "CONS-014": Explanation(
        "A name that clients use does not work",
        "It does not resolve, leads elsewhere, is missing from the SANs or `host-whitelist`, or goes through a proxy.",
        "These clients fail, although etcdpilot reaches the cluster.",
        "Correct the endpoint, DNS, the certificate, the option or `NO_PROXY`.",
    ),
    "AUTH-006": Explanation(
        "Clients get “permission denied”",
        "The metrics count at least 10 such answers since the members started. They name the call, but neither the "
        "user nor the key, nor when it happened.",
        "The client fails, although the cluster is healthy.",
        "Compare the keys that the client uses with the permissions of its roles: "
        "`etcdpilot ctl -- user get USER --detail`. If the number no longer grows, nothing is left to do.",
    ),
    "AUTH-008": Explanation(
        "Clients that have lost their access may still watch keys",
        "etcd checks permissions only when a watch begins. Some members have not started since access was taken "
        "away: the change was interrupted, or their restart would have cost the quorum.",
        "A watch that was open before still receives all new values of its keys. A connection with a revoked "
        "certificate can also read and write.",
        "Run `etcdpilot apply` when all members are healthy. With one or two members, run `etcdpilot restart`, which "
        "interrupts the cluster. If you know that no such client is connected, run `etcdpilot upkeep run --only "
        "doctor` and `etcdpilot upkeep accept AUTH-008`.",
    ),
    "AUTH-009": Explanation(
        "etcd refuses the password of a consumer",
        "A login with the user and the password from the program's settings has failed. One of the two sides was "
        "changed by hand, or the program has missed a new password.",
        "etcd serves, but that program is locked out at its next login.",
        "Run `etcdpilot apply`. If the password was changed in etcd, add `--new-password USER`.",
    ),
}
