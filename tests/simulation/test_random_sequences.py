"""A sample of the random sequences, always the same. `lab/bin/simulate` runs more."""

from itertools import pairwise

import pytest

from lab.generators.simulate import advice, commands
from lab.generators.simulate.copies import draw_copies
from lab.generators.simulate.copy_faults import ALL_DRAFTS
from lab.generators.simulate.drawing import Action, draw, draw_half_done, draw_lost_hosts
from lab.generators.simulate.operated import sequences as operated
from lab.generators.simulate.regrets import draw_regret
from lab.generators.simulate.sequence import FAILED, HEALTHY, live, shrink, story
from lab.generators.simulate.unsettling import unsettled, unsettled_operator
from lab.support.extent import in_turn, long_case, only_long

SEEDS = [
    pytest.param(range(1, 5), marks=pytest.mark.quick),
    range(5, 9),
    long_case(range(9, 21)),
    long_case(in_turn(range(21, 61))),
]


@pytest.mark.parametrize("seeds", SEEDS, ids=str)
@pytest.mark.timeout(2400)  # half a minute of processor time, but much more on a busy machine
def test_after_random_commands_and_faults_the_advice_leads_to_a_healthy_cluster(site, seeds):
    for seed in seeds:
        sequence = unsettled(draw(seed), seed)
        run = live(site, sequence)
        if run.ending == FAILED:
            pytest.fail(story(seed, *shrink(site, sequence, run)), pytrace=False)


@pytest.mark.parametrize("seeds", [range(1, 3), long_case(range(3, 30))], ids=str)
def test_repairs_beside_declared_hosts_neither_ask_again_nor_lose_a_write(site, seeds):
    beside = 0
    for seed in seeds:
        run = live(site, draw_lost_hosts(seed))
        assert run.ending != FAILED, f"{seed}: {run.problem}\n{run.transcript}"
        beside += sum(x for (what, _), x in run.counts.items() if what == "beside a declared host")
    assert beside


def test_each_command_is_drawn_after_a_pending_edit_and_with_a_failed_probe():
    sequences = [unsettled(draw(seed), seed) for seed in range(1500)]
    pairs = [pair for each in sequences for pair in pairwise((Action(""), *each.actions))]
    expected = {*commands.CHANGING, *commands.MAINTAINING, *commands.REVOKING, "repair"}
    assert expected <= {action.name for before, action in pairs if before.name in ALL_DRAFTS}
    assert expected <= {action.name for _, action in pairs if action.failed_probe}


def test_mistakes_their_ways_back_and_the_operator_meet_failed_probes():
    regrets = [
        action for seed in range(100) for action in unsettled(draw_regret(seed), seed).actions
    ]
    probed = {action.name.split()[0] for action in regrets if action.failed_probe}
    assert {"mistake", "interrupt", "cancel", "regret", "prune"} <= probed

    stories = [unsettled_operator(operated.draw(seed), seed).happenings for seed in range(300)]
    pairs = [pair for each in stories for pair in pairwise(each)]
    assert {"approve", "request", "lose"} <= {each.name for _, each in pairs if each.failed_probe}
    assert any(x.name == "option" and not x.has_round and y.name == "approve" for x, y in pairs)


@only_long
def test_a_half_moved_state_keeps_its_ca_keys_although_the_store_is_damaged(site):
    run = live(site, draw(50505))
    assert run.ending == HEALTHY and "--new-ca" not in run.transcript, run.transcript


@only_long
def test_repair_may_end_at_an_old_backup_while_a_member_is_in_maintenance(site):
    run = live(site, draw(400099))
    assert run.ending == HEALTHY, run.transcript


ON_HOSTS = {
    "a schedule that members may not have": 90049,
    "a node falls silent in a recovery": 90059,
    "a rescue at new addresses": 90067,
    "nothing to prune": 100289,
    "a state that is half shared": 120027,
    "an empty volume with an old log": 120036,
    "a full external cluster": 120311,
    "expired certificates without TLS": 120422,
    "a removal beside a damaged member": 120502,
    "too few hosts to lock a removal": 120523,
    "an old member runs without a quorum": 120537,
    "a host that was left behind returns": 123101,
    "a damaged member leaves": 123136,
    "expired certificates and another signer": 300079,
    "a look deletes leftover copies": 300239,
    "a restore after a destruction, with users": 300513,
    "an upgrade over overwritten binaries": 300627,
    "a removal after a recovery at new addresses": 300662,
    "a join with another signer": 300726,
    "an upgrade over overwritten adopted binaries": 300855,
    "the CA key is lost with its host": 300886,
    "a state rolled back to before a destruction": 301314,
    "an adopted member stops during an upgrade": 301616,
    "new addresses and another signer": 302179,
    "an expired given certificate during an upgrade": 302232,
    "a full database and a removed key": 302409,
    "the only pod is restored beside its lost node": 300803,
    "a pod is evicted during a recovery": 301528,
    "only a learner answers": 302415,
    "a lost password before a change to TLS": 302716,
    "a start without the key of an adopted CA": 303796,
    "an empty store on a fresh machine": 303839,
    "maintenance of a destroyed cluster": 303885,
    "an adopted member joins at another address": 304088,
    "an adopted member is moved and then replaced": 304142,
    "a member is added while it leaves": 304208,
    "no backup while the store is not mounted": 304512,
    "a lost host beside an unconfirmed removal": 304898,
    "new members wait for their certificates": 304950,
}
IN_PODS = {
    "a pod without its node": 110024,
    "a replacement without a quorum": 110041,
    "two joins block a change of TLS": 110071,
    "the quorum needs a member that leaves": 110185,
    "the only pod without its node": 121062,
    "a replacement before unconfirmed removals": 300495,
    "a second node is lost before a recovery": 301140,
    "the last data is on a lost node without a pod": 301219,
    "a changed member is scaled down": 301965,
    "damaged data on a lost node": 302785,
    "a new option for a pod without its node": 302794,
    "a look after a killed recovery": 304269,
}


@only_long
@pytest.mark.parametrize("situation", [*ON_HOSTS, *IN_PODS])
def test_the_advice_holds_in_rare_situations(site, situation, monkeypatch):
    monkeypatch.setattr(
        "lab.generators.simulate.drawing.MAINTAINED", 0
    )  # it would change the sequences
    run = live(site, draw((ON_HOSTS | IN_PODS)[situation], only_pods=situation in IN_PODS))
    assert run.ending != FAILED, f"{run.problem}\n{run.transcript}"


SEQUENCES = {
    "TLS is switched off during a rescue": draw(6300418),
    "a second member is added for the only one, which is lost": draw(6300964),
    "a replacement after all addresses have changed": draw(6301225),
    "a rescue of an adopted cluster that works": draw(6301959),
    "new addresses and a new data directory": draw(6302145),
    "lost hosts return after a recovery was killed at its start": draw_copies(6302068),
    "a learner beside a full database": draw_half_done(59),
    "a removal needs an edit": draw_half_done(130),
    "a node is lost during a restore": draw_half_done(465),
    "the only member loses its new host": draw_half_done(1253),
    "a lost member of a full external cluster": draw(500635),
    "a restore without two hosts": draw(502650),
    "members work again beside an open rescue": draw(503021),
    "a replaced pod on a lost node": draw(504842, only_pods=True),
    "no survivor has data, and a node is lost": draw(504931, only_pods=True),
    "a node is lost after its pod was changed": draw(504934, only_pods=True),
}


@pytest.mark.parametrize("situation", SEQUENCES)
def test_the_advice_heals_a_fault_beside_an_unfinished_change(site, situation):
    run = live(site, SEQUENCES[situation])
    assert run.ending == HEALTHY, f"{run.problem}\n{run.transcript}"


@pytest.mark.quick
def test_every_command_is_drawn_or_left_out_for_a_reason():
    left_out = [name for names in commands.LEFT_OUT.values() for name in names]
    left_out += (*commands.PROTECTING, *commands.REPAIRING)
    known = {*commands.CHANGING, *commands.LOOKING, *commands.BEFORE_THE_FIRST_ACTION, *left_out}
    known |= {*commands.MAINTAINING, *commands.WHEN_SHARED, *commands.LOOKING_WHEN_SHARED}
    known |= {*commands.REVOKING}
    real = {name if name in known else name.split()[0] for name in advice.all_commands()}
    assert real == known
