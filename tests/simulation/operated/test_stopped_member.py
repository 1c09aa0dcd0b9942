"""The operator neither starts nor replaces a member that `member stop` keeps down."""

from lab.generators.simulate.operated.installation import KEY


def test_the_member_stays_down_until_it_is_started(owner, monkeypatch):
    def member(verb):
        with monkeypatch.context() as patch:  # only a round can report its steps to the judge
            patch.setattr("etcdpilot.state.runs.RunRecord.note", lambda *_: None)
            result = owner.site.run(("member", verb, "etcd-0", "--yes", "-f", f"etcdcluster/{KEY}"))
        assert result.code == 0, result.text

    before = owner.status["members"][0]["id"]
    member("stop")
    for _ in range(4):
        owner.round(after=3600)
    assert owner.status["workingVoters"] == 2
    assert "member start etcd-0" in owner.status["nextStep"]
    member("start")
    owner.round()
    assert (owner.status["phase"], owner.status["members"][0]["id"]) == ("Healthy", before)
