"""Measures how long it takes to issue certificates, and compares it with `cfssl gencert | cfssljson
-bare` for each.

    python -m bench.certificates [--rounds 3] [--leaves 1000] [--rsa 40]

Many certificates are issued by one Python program that uses etcdpilot as a library. Its start and
its imports count. A single certificate is issued by `etcdpilot pki gencert`.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from pathlib import Path

from bench.budgets import Budget
from bench.harness import ETCDPILOT, Report, command_line, in_turns, run, scratch, seconds
from lab.support.local.real_cfssl import Cfssl, find_cfssl

FOR_A_CLUSTER = Budget(1 / 28, "only signing, without cfssl's two processes each")
RSA = Budget(1 / 3, "OpenSSL finds primes faster than Go")
HOSTS = ["localhost", "10.78.0.11", "10.78.0.12", "10.78.0.13"]
KEYS = {"ECDSA": {"algo": "ecdsa", "size": 256}, "RSA": {"algo": "rsa", "size": 2048}}
SIGNING = ("gencert", "-ca=ca.pem", "-ca-key=ca-key.pem")

# For the members of a cluster, etcdpilot makes no signing request. For cfssl's JSON it does, which
# takes one more signature.
MEMBERS = f"""
import sys
from datetime import UTC, datetime
from etcdpilot.model.spec.certificates import CLIENT_AUTHORITY, AuthoritySpec, CertificateSpec
from etcdpilot.model.spec.certificates import Purpose, split_hosts
from etcdpilot.pki.authority import issue, make_authority

ca = make_authority(AuthoritySpec(CLIENT_AUTHORITY, "bench"), datetime.now(UTC))
for _ in range(int(sys.argv[1])):
    names, addresses = split_hosts([*{HOSTS}, "127.0.0.1", "::1"])
    spec = CertificateSpec(CLIENT_AUTHORITY, Purpose.SERVER, "etcd-0", (), names, addresses)
    issue(ca, spec, datetime.now(UTC))
"""
FROM_JSON = """
import sys
from datetime import UTC, datetime
from pathlib import Path
from etcdpilot.features.cfssl.issuance import generate, load_signer

ca = load_signer(Path("ca.pem").read_bytes(), Path("ca-key.pem").read_bytes())
request = Path(sys.argv[2]).read_text()
for _ in range(int(sys.argv[1])):
    generate(request, ca, datetime.now(UTC))
"""


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--leaves", type=int, default=1000)
    parser.add_argument("--rsa", type=int, default=40)
    options = parser.parse_args()
    cfssl = find_cfssl()
    if cfssl is None:
        print(
            "no cfssl here: install golang-cfssl, or run lab/bin/binaries --tools", file=sys.stderr
        )
        return 2
    with scratch() as folder:
        write_requests(folder)

        def python(program: str, count: int, key: str) -> Callable[[], float]:
            words = [sys.executable, "-c", program, str(count), f"{key}.json"]
            return lambda: seconds(words, cwd=folder)

        one = [ETCDPILOT, "pki", *SIGNING, "ECDSA.json", "--bare", "leaf"]
        ways = {
            "members": python(MEMBERS, options.leaves, "ECDSA"),
            "ECDSA": python(FROM_JSON, options.leaves, "ECDSA"),
            "cfssl ECDSA": lambda: by_cfssl(cfssl, folder, options.leaves, "ECDSA"),
            "RSA": python(FROM_JSON, options.rsa, "RSA"),
            "cfssl RSA": lambda: by_cfssl(cfssl, folder, options.rsa, "RSA"),
            "one": lambda: seconds(one, cwd=folder),
            "cfssl one": lambda: by_cfssl(cfssl, folder, 1, "ECDSA"),
        }
        times = in_turns(options.rounds, ways)
    report, ecdsa = Report(), f"{options.leaves} ECDSA certificates"
    for work, ours, theirs, budget in (
        (f"{ecdsa} for members", "members", "cfssl ECDSA", FOR_A_CLUSTER),
        (f"{ecdsa} from JSON", "ECDSA", "cfssl ECDSA", None),
        (f"{options.rsa} RSA certificates from JSON", "RSA", "cfssl RSA", RSA),
        ("pki gencert", "one", "cfssl one", None),
    ):
        report.ratio(work, times[ours], times[theirs], "cfssl", budget)
    return report.exit_code


def write_requests(folder: Path) -> None:
    """And the CA that signs them."""
    for name, key in KEYS.items():
        request = {"CN": "etcd-0", "hosts": HOSTS, "key": key}
        (folder / f"{name}.json").write_text(json.dumps(request))
    (folder / "ca.json").write_text(json.dumps({"CN": "bench", "key": KEYS["ECDSA"]}))
    run([ETCDPILOT, "pki", "gencert", "-initca", "ca.json", "--bare", "ca"], cwd=folder)


def by_cfssl(cfssl: Cfssl, folder: Path, count: int, key: str) -> float:
    """With the commands that most tutorials show. cfssljson fails if cfssl does."""
    issue = f'"$0/cfssl" {" ".join(SIGNING)} {key}.json | "$0/cfssljson" -bare leaf'
    loop = ["sh", "-ec", f"for _ in $(seq {count}); do {issue}; done", cfssl.folder]
    return seconds(loop, cwd=folder, env=cfssl.environment)


if __name__ == "__main__":
    sys.exit(main())
