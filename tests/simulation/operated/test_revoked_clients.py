"""The operator keeps the revocation lists, and finishes a revocation that was interrupted."""

from lab.generators.simulate.operated.installation import KEY
from lab.generators.simulate.operated.sequences import settle
from lab.generators.simulate.revoking import accepts, members_of
from lab.generators.simulate.terminal import KILLED


def test_the_operator_finishes_an_interrupted_revocation(owner):
    resource = ("-f", f"etcdcluster/{KEY}")
    issue = ("pki", "client", "web", "--out", f"{owner.site.home}/web", *resource)
    assert owner.site.run(issue).code == 0
    certificate = (owner.site.home / "web/web.crt").read_bytes()
    before = list(owner.world.processes)
    assert (
        owner.site.run(("pki", "revoke", "web", "--yes", *resource), "give etcd-0").code == KILLED
    )
    owner.world.pass_time(120)
    for _ in range(2):
        owner.round()
    settle(owner)
    assert [accepts(each, certificate) for each in members_of(owner)] == [False] * 3
    assert not any(now is each for now in owner.world.processes for each in before)
