"""A ✓ or a yes rests on what was checked: leases, the certificates of consumers, a backup."""

import base64
import json
import os
from copy import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from etcdpilot.model.spec.certificates import SERVER_AUTH, CertificateSpec
from etcdpilot.pki.authority import issue, load_authority
from lab.generators.simulate import company
from lab.generators.simulate.variants import HOSTS, PATRONI_HOST
from lab.generators.simulate.world import patroni
from lab.generators.simulate.world.api import EtcdApi
from lab.generators.simulate.world.calls import refusal
from lab.generators.simulate.world.machine import File
from lab.generators.simulate.world.store import Store
from tests.simulation.story_steps import must, wait

PATRONI_CERTIFICATE = "/etc/patroni/etcd/patroni.crt"
API_CERTIFICATE = "/etc/kubernetes/pki/apiserver-etcd-client.crt"
API_SERVER = f"""spec:
  containers:
  - command:
    - kube-apiserver
    - --etcd-servers=https://ENDPOINT
    - --etcd-certfile={API_CERTIFICATE}
"""


def doctor(user, *options):
    return json.loads(user.site.run(("doctor", *options, "-o", "json")).text)


def answer(report, question):
    return report["health"]["questions"][question]["answer"]


def of_another_ca():
    return File(company.issue(company.new_authority(), "client")[0])


def test_a_listed_consumer_of_another_ca_is_an_error_for_all_until_it_is_repaired(begin):
    user = begin(consumers=True)
    user.world.machines[PATRONI_HOST].files[PATRONI_CERTIFICATE] = of_another_ca()
    report = doctor(user)
    first = report["findings"][0]
    assert (first["rule"], answer(report, "clients")) == ("TLS-010", "no")
    assert PATRONI_CERTIFICATE in first["what"]
    for command in ("status", "pki status", "upkeep run --only doctor"):
        ended = user.type(command)
        assert ended.code == 1 and "patroni.crt" in ended.text, ended.text
    assert "Repaired." in user.type("repair --yes").text, user.transcript[-1]
    assert answer(doctor(user), "clients") == "yes"


def test_a_listed_consumer_with_a_certificate_for_servers_is_an_error_until_it_is_repaired(begin):
    user = begin(consumers=True, members=1)
    folder = user.site.state / "authorities"
    signer = load_authority(*((folder / f"client-ca.{x}").read_bytes() for x in ("crt", "key")))
    spec = replace(CertificateSpec.of_client("patroni"), extended_usages=(SERVER_AUTH,))
    wrong = issue(signer, spec, datetime.now(UTC)).certificate_pem
    user.world.machines[PATRONI_HOST].files[PATRONI_CERTIFICATE] = File(wrong)
    report = doctor(user)
    assert (report["findings"][0]["rule"], answer(report, "clients")) == ("TLS-016", "no")
    assert "Repaired." in user.type("repair --yes").text, user.transcript[-1]
    assert answer(doctor(user), "clients") == "yes"


def test_a_listed_consumer_that_trusts_another_ca_is_an_error_until_it_is_repaired(begin):
    user = begin(consumers=True)
    files = user.world.machines[PATRONI_HOST].files
    files["/etc/patroni/etcd/ca.crt"] = File(company.new_authority()[0])
    report = doctor(user)
    first = report["findings"][0]
    assert (first["rule"], answer(report, "clients")) == ("TLS-010", "no")
    assert "ca.crt" in first["what"]
    assert user.type("status").code == 1
    assert "Repaired." in user.type("repair --yes").text, user.transcript[-1]
    assert answer(doctor(user), "clients") == "yes"


@pytest.mark.parametrize("is_right", [True, False])
def test_the_ca_file_of_an_api_server_must_accept_the_members(begin, is_right):
    user = begin(origin="adopted")
    files, authority = user.world.machines[HOSTS[0]].files, user.site.authority
    manifest = API_SERVER.replace("ENDPOINT", "127.0.0.1:2379") + "    - --etcd-cafile=/pki/ca.crt"
    files["/etc/kubernetes/manifests/kube-apiserver.yaml"] = File(manifest.encode())
    files[API_CERTIFICATE] = File(company.issue(authority, "client")[0])
    files["/pki/ca.crt"] = File((authority if is_right else company.new_authority())[0])
    assert answer(doctor(user), "clients") == ("yes" if is_right else "no")


@pytest.mark.parametrize(
    ("setting", "expected"),
    [
        ("/pki/other.crt, conf/ours.crt", "yes"),
        ("system,/pki/other.crt", "no"),
        ("/pki/other.crt,/pki/other.crt", "no"),
    ],
)
def test_one_of_the_ca_files_of_apisix_must_accept_the_members(begin, setting, expected):
    user = begin(origin="adopted", members=1)
    files, authority = user.world.machines[HOSTS[0]].files, user.site.authority
    settings = {
        "apisix": {"ssl": {"ssl_trusted_certificate": setting}},
        "etcd": {"host": ["https://127.0.0.1:2379"], "tls": {"cert": "/pki/apisix.crt"}},
    }
    files["/usr/local/apisix/conf/config.yaml"] = File(json.dumps(settings).encode())
    files["/usr/local/apisix/conf/ours.crt"] = File(authority[0])
    files["/pki/apisix.crt"] = File(company.issue(authority, "client")[0])
    for path in ("/pki/other.crt", "/etc/ssl/certs/ca-certificates.crt"):
        files[path] = File(company.new_authority()[0])
    refused = [x["what"] for x in doctor(user)["findings"] if x["rule"] == "TLS-010"]
    assert ("no" if refused else "yes") == expected, refused


def test_the_ca_in_the_secret_of_a_consumer_must_accept_the_members(begin):
    user = begin(in_pods=True, members=1)
    with user.site.editing() as document:
        document["consumers"] = [{"program": "other", "name": "shop"}]
    must(user, "apply")
    assert answer(doctor(user), "clients") != "no"
    secrets = user.world.kubernetes.objects.all("Secret")
    (secret,) = (each for each in secrets if each["metadata"]["name"] == "prod-client-shop")
    secret["data"]["ca.crt"] = base64.b64encode(company.new_authority()[0]).decode()
    report = doctor(user)
    assert (report["findings"][0]["rule"], answer(report, "clients")) == ("TLS-010", "no")
    must(user, "apply")
    assert answer(doctor(user), "clients") != "no"


def test_a_backup_names_a_member_that_refuses_the_login(begin):
    user = begin(auth=True, tls="off")
    assert "refuses the login" not in must(user, "backup save")
    _, _, apart = user.world.processes
    users = {name: replace(x, password="other") for name, x in apart.store.users.items()}
    apart.data.store = replace(apart.store, users=users)
    said = user.site.run(("backup", "save"))
    assert said.code == 0 and f"{apart.options['name']} refuses the login" in said.text


@pytest.mark.parametrize(
    ("endpoint", "is_ours"),
    [("127.0.0.1:2379", True), (f"{HOSTS[1]}:2379", True), ("127.0.0.1:4001", False)],
)
def test_the_endpoints_of_an_api_server_decide_whether_it_is_refused(begin, endpoint, is_ours):
    user = begin(origin="adopted")
    files = user.world.machines[HOSTS[0]].files
    manifest = API_SERVER.replace("ENDPOINT", endpoint)
    files["/etc/kubernetes/manifests/kube-apiserver.yaml"] = File(manifest.encode())
    files[API_CERTIFICATE] = of_another_ca()
    assert (answer(doctor(user), "clients") == "no") is is_ours
    assert ("Nothing needs a repair" in user.type("repair").text) is not is_ours


@pytest.mark.parametrize("side", ["consumer", "etcd"])
def test_a_consumer_whose_password_is_refused_is_an_error_until_the_advice_is_followed(begin, side):
    user = begin(consumers=True, auth=True)
    if side == "consumer":
        files = user.world.machines[PATRONI_HOST].files
        password = user.site.password_of("patroni").encode()
        files[patroni.SETTINGS] = File(files[patroni.SETTINGS].content.replace(password, b"old"))
    else:
        for process in user.world.processes:
            users = process.store.users
            users["patroni"] = users["patroni"]._replace(password="set by hand")
    report = doctor(user)
    first = report["findings"][0]
    assert (first["severity"], answer(report, "clients")) == ("error", "no")
    assert "Nothing needs a repair" not in user.type("repair").text
    assert user.type_literally(tuple(first["commands"][0]["argv"][1:])).code == 0
    assert answer(doctor(user), "clients") == "yes"


def test_status_says_that_it_has_not_read_the_certificates_of_consumers(begin):
    user = begin(consumers=True)
    assert user.type("upkeep run --only certificates").code == 0
    assert "certificates of consumers on other hosts were not checked" in user.type("status").text


def flip_a_byte(path):
    """Keep the size and the mtime."""
    before, content = path.stat(), bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def test_a_backup_with_one_changed_byte_cannot_be_restored(begin):
    user = begin()
    saved = json.loads(user.site.run(("backup", "save", "-o", "json")).text)
    file = Path(saved["where"].removeprefix("file://"))
    assert answer(doctor(user), "restore") == "yes"
    flip_a_byte(file)
    report = doctor(user)
    assert answer(report, "restore") == "no"
    assert "BAK-011" in [each["rule"] for each in report["findings"]]
    flip_a_byte(file)
    assert answer(doctor(user), "restore") == "yes"


def test_a_follower_that_cannot_renew_leases_is_an_error_for_all(begin, monkeypatch):
    user, answer_of = begin(), EtcdApi.answer
    wait(user, 0.01)
    members = json.loads(user.site.run(("status", "-o", "json")).text)["members"]
    follower = next(each for each in members if not each["is_leader"])

    def without_leader_calls(api, method, request):
        is_forwarded = method.name in ("Lease/LeaseKeepAlive", "Lease/LeaseTimeToLive")
        if is_forwarded and api.process.id == int(follower["id"], 16):
            raise refusal("UNAVAILABLE", "request timed out")
        return answer_of(api, method, request)

    monkeypatch.setattr(EtcdApi, "answer", without_leader_calls)
    for options in ((), ("--deep",)):
        report = doctor(user, *options)
        first = report["findings"][0]
        assert (first["severity"], first["where"]) == ("error", follower["name"])
        assert answer(report, "service") == "no"
    for command in ("status", "repair", "upkeep run --only doctor"):
        ended = user.type(command)
        assert ended.code and "cannot renew leases" in ended.text, ended.text
    assert user.type("backup save").code == 0


def test_the_headline_says_that_the_data_of_a_large_cluster_was_not_compared(begin, monkeypatch):
    user = begin()
    monkeypatch.setattr(Store, "bytes_in_use", 300 << 20)
    headline = " ".join(user.type("doctor").text.partition("\n\n")[0].split())
    assert "the members' data was not compared" in headline, user.transcript[-1]
    assert "not compared" not in user.type("doctor --compare-data").text


def test_an_encrypted_backup_is_hashed_without_a_key(begin):
    user = begin()
    with user.site.editing() as document:
        document["backup"]["encrypt-to"] = [document["backup"]["recovery-key"]]
    assert user.type("apply --yes").code == 0
    assert user.type("backup save").code == 0
    assert answer(doctor(user), "restore") == "yes"
    flip_a_byte(max((user.site.home / "backups").rglob("*.db.zst.age")))
    assert answer(doctor(user), "restore") == "no"
