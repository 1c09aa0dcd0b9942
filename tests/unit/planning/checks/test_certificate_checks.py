"""When certificates are renewed, and which ones block a change."""

import hashlib
from copy import replace
from functools import partial

import pytest

from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import CLIENT_AUTH, SERVER_AUTH, CertificateSpec, Purpose
from etcdpilot.model.spec.host_files import (
    AuthorityBundle,
    FileObservation,
    FileSpec,
    InstalledFile,
    LeafCertificate,
    LeafKey,
    ProvidedFile,
    Text,
)
from etcdpilot.model.spec.issuers import (
    SECRET_COPIES,
    GivenFiles,
    GivenObservation,
    GivenPair,
    Signer,
    SignerObservation,
    SigningCommand,
    given_issuer,
    installed_issuer,
    own_issuer,
    requested_files,
    secret_files,
)
from etcdpilot.model.state.recorded_state import AuthorityKept
from etcdpilot.model.steps.certificate_steps import CreateAuthorities
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.steps import WriteFiles
from etcdpilot.planning.checks import (
    certificate_needs,
    file_differences,
    given,
    lifetimes,
    node_checks,
    signer_checks,
)
from etcdpilot.planning.checks.clocks import late_clock_refusals, late_clock_warnings
from tests.unit.clusters import cluster, member
from tests.unit.planning.checks.inputs import (
    ADOPTED,
    DAY,
    NAMES,
    RECORDED,
    RESTART,
    SECOND,
    A,
    B,
    C,
    as_read,
    certificate,
    codes,
    inputs,
    on_machine,
    refused_members,
    running,
    status,
)
from tests.unit.planning.kubeadm_inputs import ENDED, NOW, VALID, inputs_of, node
from tests.unit.planning.sample_hosts import GOOD

SPEC = CertificateSpec("client-ca", Purpose.CLIENT, "n", dns_names=("a", "b"))
LEAF = FileSpec("/leaf", 0o640, "etcd", LeafCertificate(SPEC))
WRITE = WriteFiles(((A, (LEAF,)),), "")
CA = AuthorityKept(
    "client-ca", "PEM", certificate(subject_key_id="k5", public_key="p5", fingerprint="f5")
)
WITH_CA = as_read(replace(RECORDED, authorities=(CA,)))
FILES = GivenFiles(*"abcdefgh")
GIVEN = cluster(tls={"issuer": given_issuer(FILES)})
INSTALLED = cluster(tls={"issuer": installed_issuer()})
NOTE = Finding("TLS-002", Severity.INFO, "/leaf", "is odd")
WARNING = replace(NOTE, severity=Severity.WARNING)
FATAL = replace(NOTE, severity=Severity.ERROR, stops=True)
# The time that is left of 360 days, and whether the certificate is valid.
VALIDITY = [
    (360 * DAY + SECOND, False),
    (360 * DAY, True),
    (SECOND, True),
    (0 * DAY, False),
    (-SECOND, False),
]


def leaf(**changes):
    return certificate(**{"dns_names": ("a", "b"), "authority_key_id": "k5", **changes})


def showing(facts):
    return running(certificates=(("/leaf", facts),), machine=replace(GOOD, clock=NOW.timestamp()))


def pair(*findings, owner=A, facts=VALID, purpose=Purpose.PEER):
    return GivenPair(owner, purpose, "/leaf", facts, findings)


@pytest.mark.parametrize(
    ("changes", "is_due", "needs_restart"),
    [
        ({}, False, False),
        ({"left": 120 * DAY}, False, False),
        ({"left": 120 * DAY - SECOND}, True, False),
        ({"authority_key_id": "k4"}, True, False),
        ({"authority_key_id": "k6"}, True, False),
        ({"dns_names": ("a",)}, True, True),
        ({"dns_names": ("a",), "left": DAY}, True, False),
        ({"dns_names": ("a", "b", "c")}, True, True),
        ({"dns_names": ("a", "b", "c"), "left": DAY}, True, True),
        ({"subject": (("CN", "m"),)}, True, True),
        ({"subject": (("CN", "o"),)}, True, True),
        ({"extended_usages": (SERVER_AUTH,)}, True, False),
        ({"extended_usages": (SERVER_AUTH, CLIENT_AUTH)}, False, False),
    ],
)
def test_a_leaf_is_issued_again_if_it_is_wrong_or_running_out(changes, is_due, needs_restart):
    assert bool(certificate_needs.due(SPEC, leaf(**changes), WITH_CA, NOW)) == is_due
    assert lifetimes.can_replace(LEAF, showing(leaf(**changes)), NOW) != needs_restart


@pytest.mark.parametrize(
    ("changes", "is_due"),
    [
        ({}, False),
        ({"has_operator": False}, True),
        ({"operator": None}, False),
        ({"authorities": ()}, False),
        ({"operator": leaf(left=DAY)}, True),
        ({"operator": leaf(authority_key_id="k4")}, True),
        ({"operator": leaf(authority_key_id="k6")}, True),
        ({"operator_trust": "0"}, True),
        ({"operator_trust": "z"}, True),
    ],
)
def test_the_own_client_certificate_follows_the_ca(changes, is_due):
    sound = replace(
        WITH_CA,
        has_operator=True,
        operator=leaf(),
        operator_trust=hashlib.sha256(b"PEM").hexdigest(),
    )
    assert (
        bool(certificate_needs.operator_due(replace(inputs(), recorded=replace(sound, **changes))))
        == is_due
    )


@pytest.mark.parametrize(
    ("is_wanted", "changes", "seals"),
    [
        (True, {}, True),
        (False, {}, False),
        (True, {"sealed": True}, False),
        (True, {"is_outside": True}, False),
    ],
)
def test_only_open_keys_in_the_state_are_sealed(is_wanted, changes, seals):
    recorded = replace(RECORDED, authorities=(replace(CA, **changes),))
    assert (
        certificate_needs.keys_to_seal(
            cluster(tls={"sealed": is_wanted}), ("peer-ca", CA.name), recorded
        )
        == (CA.name,) * seals
    )


@pytest.mark.parametrize(("accepted", "refused"), [("", []), (A, [C]), (f"{A},{C}", [])])
def test_a_new_member_needs_a_common_name_that_the_others_accept(accepted, refused):
    state = inputs(running(f"--peer-cert-allowed-cn={accepted}"), states="vv-")
    assert refused_members(certificate_needs.unaccepted_peer_refusals(state)) == refused


@pytest.mark.parametrize(
    ("facts", "steps", "refused"),
    [
        (leaf(left=DAY), [RESTART], ""),
        (leaf(left=2 * DAY), [RESTART], ""),
        (leaf(left=DAY - SECOND), [RESTART], "I12"),
        (leaf(left=DAY / 2, lifetime=DAY), [RESTART], ""),
        (ENDED, [WRITE, RESTART], ""),
        (ENDED, [RESTART, WRITE], "I12"),
        (ENDED, [RemoveMember(B, "", "")], "I12"),
        (ENDED, [RemoveMember(B, "", ""), RemoveMember(A, "", ""), RESTART], ""),
        (ENDED, [RESTART, RemoveMember(A, "", "")], "I12"),
    ],
)
def test_no_member_meets_a_peer_whose_certificate_is_about_to_expire(facts, steps, refused):
    for usages in ((), (SERVER_AUTH,)):
        state = inputs(showing(replace(facts, extended_usages=usages)))
        assert codes(lifetimes.expiry_refusals(state, steps)) == refused


def test_only_the_certificates_that_voters_show_can_block_a_restart():
    server = showing(replace(ENDED, extended_usages=(SERVER_AUTH,)))
    state = inputs(server, showing(ENDED), server, states="dvv")
    assert [each[0] for each in lifetimes.ending_certificates(state.observed, NOW)] == [C]


@pytest.mark.parametrize(("behind", "refused"), [(-900, []), (300, []), (301, [A])])
def test_a_host_with_a_late_clock_gets_no_certificate(behind, refused):
    late = on_machine(clock=NOW.timestamp() - behind)
    assert refused_members(late_clock_refusals(inputs(late, late), [WRITE])) == refused


@pytest.mark.parametrize(("left", "is_valid"), VALIDITY)
def test_a_certificate_must_be_valid_by_the_clock_of_its_host(left, is_valid):
    facts = certificate(left)
    pairs = (
        pair(owner="operator"),
        pair(owner=C),
        pair(facts=None),
        pair(FATAL, facts=facts),
        pair(facts=facts),
    )
    state = inputs(
        showing(facts), showing(replace(facts, is_ca=True)), given=GivenObservation(pairs=pairs)
    )
    assert len(list(late_clock_warnings(state.observed))) == (not is_valid)
    assert refused_members(given.clock_refusals(state)) == ([] if is_valid else [A])


@pytest.mark.parametrize(
    ("days", "warns"), [(-1, False), (0, True), (364, True), (365, False), (366, False)]
)
def test_a_ca_is_reported_in_its_last_year(days, warns):
    recorded = replace(RECORDED, authorities=(replace(CA, facts=certificate(days * DAY)),))
    assert any(lifetimes.authority_warnings(recorded, NOW)) == warns


@pytest.mark.parametrize(
    ("release", "steps", "warns"),
    [
        ("3.1.20", (WRITE,), True),
        ("3.2.32", (WRITE,), False),
        ("3.1.20", (WRITE, RESTART), False),
        ("3.1.20", (), False),
    ],
)
def test_an_old_release_needs_a_restart_for_a_new_certificate(release, steps, warns):
    assert any(lifetimes.reload_warnings(inputs(answers=[status(0, release)]), steps)) == warns


@pytest.mark.parametrize(
    ("kept", "signer", "advice"),
    [
        ("peer-ca client-ca", None, None),
        ("peer-ca", None, "--new-ca"),
        ("", Signer("c", "k"), "--new-ca"),
        ("peer-ca", Signer("c", "k"), "rotate-ca"),
    ],
)
def test_running_members_get_no_ca_that_they_do_not_trust(kept, signer, advice):
    state = partial(
        inputs,
        wanted=cluster(tls={"issuer": own_issuer(signer)}),
        authorities=tuple(replace(CA, name=x) for x in kept.split()),
    )
    refusals = lifetimes.untrusted_refusals(state(running("--trusted-ca-file=/ca")))
    assert [str(each.remedy).split()[-1] for each in refusals] == ([advice] if advice else [])
    assert codes(lifetimes.untrusted_refusals(state())) == ""


@pytest.mark.parametrize(
    ("observed", "refused", "warnings"),
    [
        ({}, "", 0),
        ({"authorities": (NOTE, WARNING, WARNING, FATAL)}, "REF-023", 2),
        ({"pairs": (pair(NOTE, WARNING), pair(FATAL), pair(FATAL))}, "REF-026 REF-026", 1),
        ({"breaks": (FATAL,)}, "I13", 0),
        ({"signers": (("ca", SignerObservation(None, (WARNING, WARNING, FATAL))),)}, "REF-023", 2),
        ({"signers": (("ca", SignerObservation(VALID, ())),) * 2}, "REF-022", 0),
    ],
)
def test_a_finding_about_given_files_refuses_or_warns(observed, refused, warnings):
    state = inputs(wanted=GIVEN, given=GivenObservation(**observed))
    assert codes(given.given_refusals(state)) == refused
    assert len(list(given.given_warnings(state.recorded))) == warnings


def test_one_request_covers_the_unusable_and_the_expiring_certificates():
    expiring, earlier = (as_read(replace(WARNING, rule=x)) for x in ("TLS-001", "REF-001"))
    pairs = (pair(FATAL), pair(expiring, owner=B), pair(WARNING, earlier, owner=C))
    assert f"pki request {A} {B}\n" in str(given.needs_requests([pairs[0]], pairs).remedy)


@pytest.mark.parametrize(
    ("owner", "where", "subject"),
    [
        (A, "/leaf", f"the peer certificate of {A}"),
        ("zone", "/key", "the key of the peer certificate of zone"),
        ("operator", "/private", "the key of the client certificate of etcdpilot"),
    ],
)
def test_a_finding_names_the_file_and_its_owner(owner, where, subject):
    assert (
        given.subject(as_read(pair(owner=owner)), replace(NOTE, where=where))
        == f"{subject}, {where},"
    )


@pytest.mark.parametrize(
    ("left", "changes", "refused"),
    [
        (SECOND, {}, False),
        (0 * DAY, {}, True),
        (-DAY, {}, True),
        (-DAY, {"states": "ddd"}, False),
        (-DAY, {"answers": [status(0)]}, False),
        (-DAY, {"wanted": GIVEN}, False),
    ],
)
def test_members_that_cannot_be_asked_for_an_expired_certificate_stay_as_they_are(
    left, changes, refused
):
    state = inputs(operator=certificate(left), **{"wanted": INSTALLED, **changes})
    assert ("REF-026" in codes(given.installed_refusals(state))) == refused


def test_certificates_that_others_install_must_be_there():
    present = tuple(
        FileObservation(x.path, 0, "", 0, "")
        for x in inputs(wanted=INSTALLED).files[A]
        if isinstance(x.content, InstalledFile)
    )
    state = inputs(running(files=present), running(files=present[1:]), None, wanted=INSTALLED)
    assert refused_members(given.installed_refusals(state)) == [B]


@pytest.mark.parametrize(
    ("role", "label", "warns"),
    [
        ("peer_cert", "PRIVATE KEY", True),
        ("peer_cert", "CERTIFICATE", False),
        ("peer_key", "PRIVATE KEY", False),
    ],
)
def test_a_key_in_a_public_file_is_reported(role, label, warns):
    state = inputs(
        running(files=(FileObservation("/leaf", 0, "", 0, "", f"-----BEGIN {label}-----"),))
    )
    state = replace(state, files={A: (LEAF, replace(LEAF, content=ProvidedFile("/given", role)))})
    assert any(given.leaked_key_warnings(state)) == warns


@pytest.mark.parametrize(("how", "warnings"), [("make", 0), ("seal", 1), ("hand over", 1)])
def test_old_copies_of_a_ca_key_are_mentioned(how, warnings):
    assert (
        len(list(given.kept_key_warnings(cluster(), (RESTART, CreateAuthorities((), how)))))
        == warnings
    )


@pytest.mark.parametrize(
    ("changes", "was_outside", "is_outside", "key_leaves"),
    [
        ({}, False, False, None),
        ({}, True, True, None),
        ({}, False, True, True),
        ({}, True, False, False),
        ({"fingerprint": "f4"}, False, False, False),
        ({"fingerprint": "f6"}, True, True, False),
        ({"public_key": "p4"}, False, True, None),
        ({"public_key": "p6"}, False, True, None),
    ],
)
def test_a_signer_with_the_same_key_is_taken_and_another_needs_a_rotation(
    changes, was_outside, is_outside, key_leaves
):
    observed = as_read(SignerObservation(replace(CA.facts, **changes), ()))
    recorded = replace(
        RECORDED,
        authorities=(replace(CA, is_outside=was_outside),),
        given=GivenObservation(signers=((CA.name, observed),)),
    )
    signer = Signer("c", "k", SigningCommand(("sign",), "/", 1) if is_outside else None)
    taken = dict(
        signer_checks.signers_to_take(cluster(tls={"issuer": own_issuer(signer)}), recorded)
    )
    assert taken.get(CA.name) is key_leaves
    assert any(signer_checks.signer_warnings(recorded)) == ("public_key" in changes)
    assert (signer_checks.no_other_signer(recorded) is None) == ("public_key" in changes)


@pytest.mark.parametrize(
    ("names", "addresses", "refused", "warnings"),
    [
        ((), ("10.9.9.9",), "", [0, 0]),
        ((), ("10.0.0.1",), "I13", [0, 1]),
        (("b",), ("10.0.0.1",), "", [1, 1]),
        (("b",), (), "", [0, 0]),
    ],
)
def test_a_peer_certificate_must_cover_the_source_address(names, addresses, refused, warnings):
    own = pair(owner=B, facts=certificate(dns_names=names, ip_addresses=addresses))
    pairs = (pair(), pair(owner=C), pair(owner=B, purpose=Purpose.SERVER), own)
    state = inputs(
        running(), running(sources=("10.9.9.9",)), wanted=GIVEN, given=GivenObservation(pairs=pairs)
    )
    assert codes(certificate_needs.source_refusals(state)) == refused
    assert [
        len(list(certificate_needs.source_warnings(state, formed=x))) for x in (False, True)
    ] == warnings
    for warning in certificate_needs.source_warnings(state, formed=True):
        assert ("reverse DNS" in warning) == bool(names)
        assert "Have a new certificate issued" in warning


def test_one_refusal_names_all_certificates_that_need_a_request():
    pairs = [pair(FATAL), replace(pair(FATAL, owner=B), path="/other")]
    assert "/other" in given.needs_requests(pairs, ()).why


@pytest.mark.parametrize("content", [Text("PEM"), AuthorityBundle((CA.name,)), LeafKey("/leaf")])
@pytest.mark.parametrize(
    "change",
    [
        {},
        {"mode": 0o600},
        {"mode": 0o644},
        {"owner": "adm"},
        {"owner": "root"},
        {"sha256": "0"},
        {"sha256": "z"},
        {"path": "/other"},
    ],
)
def test_a_file_is_written_if_anything_about_it_differs(content, change):
    file, digest = FileSpec("/file", 0o640, "etcd", content), Text("PEM").sha256
    there = replace(FileObservation("/file", 0o640, "etcd", 3, digest), **change)
    recorded = replace(WITH_CA, key_hashes=((VALID.fingerprint, digest),))
    observed = as_read(replace(showing(VALID), files=(there,)))
    assert file_differences.differing((file,), observed, recorded, NOW) == (
        (file,) if change else ()
    )


@pytest.mark.parametrize(
    ("left", "has_expired"), [(SECOND, False), (0 * DAY, True), (-SECOND, True)]
)
def test_kubeadm_renews_what_has_expired(left, has_expired):
    first = next(iter(kubeadm.NAMES))
    hosts = [
        replace(node(), certificates=((f"/etc/kubernetes/pki/{x}", certificate(left)),))
        for x in (first, kubeadm.AUTHORITY)
    ]
    due = node_checks.expired_on_nodes(inputs_of(*hosts, node(api_expires=NOW + left)))
    assert due == (
        {"n1": (first,), "n2": (kubeadm.AUTHORITY,), "n3": (kubeadm.ALL,)} if has_expired else {}
    )
    assert ("expired" in certificate_needs.ends(certificate(left), NOW)) == has_expired


@pytest.mark.parametrize(
    ("provided", "advice"),
    [
        (FILES, "tls.given"),
        (requested_files(), "pki import"),
        (secret_files(f"/{SECRET_COPIES}/prod", "s", "p", "o", A), "tls.secrets"),
    ],
)
def test_advice_about_a_ca_names_where_it_comes_from(provided, advice):
    assert advice in str(given.remedy_for_authority(provided))
    up, down = (given.crossing((FATAL,), provided, answers=x) for x in (True, False))
    assert ("cmctl" in str(up.remedy)) == (advice == "tls.secrets")
    assert "Stop all members" in str(down.remedy)


@pytest.mark.parametrize(
    ("left", "adoption", "renewed"),
    [(SECOND, None, [B]), (9 * DAY, None, []), (SECOND, ADOPTED, [])],
)
def test_a_voter_that_leaves_gets_a_certificate_only_if_its_own_is_ending(left, adoption, renewed):
    observed = showing(leaf(left=left))
    state = inputs(
        observed,
        observed,
        None,
        observed,
        states="vvd-",
        wanted=cluster(member(0), member(3), adopted=adoption),
    )
    assert (
        list(lifetimes.renewals_of_leaving(replace(state, files=dict.fromkeys(NAMES, (LEAF,)))))
        == renewed
    )


@pytest.mark.parametrize(("hashes", "refused"), [((), "REF-025"), ((("/leaf", "hash"),), "")])
def test_requested_certificates_must_be_imported_first(hashes, refused):
    wanted = cluster(tls={"issuer": given_issuer(requested_files())})
    assert (
        codes(given.given_refusals(inputs(wanted=wanted, given=GivenObservation(hashes))))
        == refused
    )
