"""Runs a restore, answers its questions with the printed commands, and judges the outcome."""

import shlex
from copy import replace

from lab.generators.stores import reasons
from lab.generators.stores.life import KILLED, REFUSED, printed
from lab.generators.stores.model import Cluster, Timeline
from lab.generators.stores.readers import judge_delivery
from lab.generators.stores.targets import answers_in, option_in, target_of

CONFIRMATIONS = {"restore": ("--yes-i-mean", "prod"), "repair": ("--yes",)}
MOST_QUESTIONS = 7


def restore_target(life, target, options=""):
    """Return whether the cluster was restored."""
    line = f"restore {target.words} {life.option_for(target.stores)} {options}"
    return Restore(life, target).carry_out(shlex.split(line))


class Restore:
    """`target` changes with the answers. `is_clone`: the cluster of the backup lives on."""

    def __init__(self, life, target, *, is_clone=False):
        self.life, self.site, self.target, self.is_clone = life, life.site, target, is_clone
        self.old, self.cluster = life.site.timeline, life.site.cluster
        self.view = life.stores, self.old, target.stores
        self.had_state = bool(self.site.ca_key)
        self.is_informed = self.had_state and not self.site.has_old_export
        self.had_ca = self.site.ca_key == self.cluster.ca_keys[-1]
        self.files = set(life.stores.present())
        self.words, self.was_killed, self.has_chosen = [], False, False

    @property
    def copies(self):
        """List the intact copies with the present CAs that the given keys open."""
        copies = self.life.stores.copies_of_ca_key(self.cluster, *self.target.stores)
        return [x for x in copies if x in self.files and x.opens_with(self.life.given_keys)]

    @property
    def has_ca(self):
        return self.had_ca or bool(self.copies)

    def carry_out(self, words):
        life = self.life
        knows_of_ca = reasons.shows_present_ca(*self.view)
        ended = self.converse(words)
        if ended.code == 0:
            self.check_ca(knows_of_ca)
            self.site.take_certificates()
        judge_delivery(life, self.target, ended, "restore", life.keys)
        if ended.code:
            return False
        if "latest" in self.target.words and not self.has_chosen:
            self.check_newest()
            self.check_successor(ended)
        self.begin_timeline()
        return True

    def converse(self, words):
        killed_at, asked = self.life.draw_kill(90), 0
        while words:
            self.life.require("the printed answers lead to an end", asked <= MOST_QUESTIONS)
            self.words = [str(self.life.key_file) if x == "FILE" else x for x in words]
            self.life.require("an answer names one history", words.count("--lineage") < 2)
            confirmation = CONFIRMATIONS[words[0]]
            self.words += () if confirmation[0] in words else confirmation
            ended = self.attempt(killed_at)
            words, asked = ended.code and self.answer(ended), asked + 1
        return ended

    def attempt(self, killed_at):
        """After a kill, the same command must finish it."""
        life, line = self.life, shlex.join(self.words)
        ended = first = life.run(line, killed_at=0 if self.was_killed else killed_at)
        if first.code == KILLED:
            self.was_killed = True
            ended = life.run(line)
            ended = replace(ended, err=printed(first) + ended.err) if not ended.code else ended
        if ended.code == REFUSED and not self.had_state and not self.was_killed:
            life.require("a refused site restore leaves no state", not self.site.ca_key)
            life.require("a refused site restore changes no store", not life.changes.touched)
        return ended

    def answer(self, ended):
        """Return the next command, or nothing if the user gives up."""
        questions = {
            "BAK-010": self.choose_history,
            "BAK-017": self.choose_data,
            "BAK-018": self.choose_cas,
            "No key in `backup.signed-by` has signed": self.trust_copy,
        }
        if not self.has_ca and self.life.given_keys != self.life.stores.private_keys:
            self.life.give_keys(self.life.stores.private_keys)
            return self.words
        for sign, choose in questions.items():
            if sign in ended.err:
                self.life.note(f"question: {choose.__name__}")
                return choose(answers_in(ended))
        return self.choose_cas(answers_in(ended)) if "--without-state" in ended.err else None

    def choose_history(self, answers):
        life = self.life
        may_be_fork = not self.is_informed and reasons.may_have_forked(*self.view)
        has_reason = may_be_fork or reasons.has_other_history(*self.view)
        if self.site.has_missed_restore or (self.old.number and not self.had_state):
            has_copy = any(each.writer is self.old for each in self.copies)
            has_reason |= self.words[0] == "repair" or not has_copy  # the state stays outdated
        # A restore with new CAs that was killed at its very end has founded another cluster.
        has_reason |= self.was_killed and self.site.ca_key not in (b"", *self.cluster.ca_keys)
        life.require("only two histories raise the question which one", has_reason)
        if self.target.item is None:
            return None
        offered = {option_in(x, "--lineage").rpartition("/")[2].split("-")[0]: x for x in answers}
        own = [offered[each] for each in self.cluster.ids if each in offered]
        if own or "--lineage" in self.words or not self.cluster.lineage:
            return own[-1] if own else None
        return [*self.words, "--lineage", self.cluster.lineage]  # from `backup list`

    def trust_copy(self, answers):
        is_signed = any(each.signer in self.site.signers for each in self.copies)
        self.life.require("a signed state needs no confirmation", not is_signed)
        return self.offered(answers, "--trust-state-copy")

    def choose_cas(self, answers):
        if self.words[0] == "repair" and not self.had_ca:  # it takes no state from the store
            return self.offered(answers, "--decrypt-with", "--with-former-cas")
        self.life.require(
            "other CAs are offered only if the present ones are lost", not self.has_ca
        )
        return self.offered(answers, "--with-former-cas", "--without-state")

    def offered(self, answers, *options):
        fitting = [each for option in options for each in answers if option in each]
        self.life.require("a question prints its answer", fitting, options[0])
        return fitting[0]

    def choose_data(self, answers):
        life, stores = self.life, self.target.stores
        life.require("a question about data needs data", life.stores.newest(self.cluster, *stores))
        has_reason = (
            reasons.newer_than(*self.view, self.target.item)
            or not life.can_restore(self.target.item, stores)
            or reasons.is_undone(*self.view)
            or reasons.dates_contradict(*self.view)
            or not all((life.hosts.home / each).exists() for each in stores)  # maybe not mounted
        )
        life.require("what the user names is restored", "latest" in self.target.words)
        life.require("only newer or undone data raises the question which data", has_reason)
        choices = [(target_of(life, each, stores), each) for each in answers]
        choices = [(target, words) for target, words in choices if target.item]
        newest = life.stores.newest(self.cluster, *stores)
        if life.can_restore(newest, stores):
            is_offered = any(target.keys == newest.keys for target, _ in choices)
            life.require("the newest data is among the answers", is_offered, newest.name)
        if not choices:
            return None
        self.target, words = life.chance.choice(choices)
        self.has_chosen = True
        return words

    def check_newest(self):
        life, target = self.life, self.target
        newer = reasons.newer_than(*self.view, target.item)
        sound = [each for each in newer if life.can_restore(each, target.stores)]
        newest = max(sound, key=lambda each: each.position, default=target.item)
        life.require("latest passes over no newer data", newest.keys == target.keys, newest.name)
        recorded = [x.name for x in newer if not x.is_backup and x.keys != target.keys]
        life.require("latest passes over no damaged recording", not recorded, recorded)
        is_known = self.is_informed or any(each.writer is self.old for each in self.copies)
        if is_known and reasons.is_undone(*self.view) and self.old.source < target.item.position:
            life.require("undone data returns only with consent", target.keys == self.old.writes[0])

    def check_successor(self, ended):
        life, stores = self.life, self.target.stores
        if "--lineage" in self.words or life.other_site.timeline or life.spare_site.timeline:
            return
        earlier = life.stores.backups(self.cluster.predecessor, *stores)
        if any(life.can_restore(each, stores) for each in earlier):
            is_named = "--lineage" in printed(ended)
            life.require("a successor's latest names the lost cluster", is_named)

    def check_ca(self, knows_of_ca):
        life, site = self.life, self.site
        if self.has_ca:
            is_accepted = life.hosts.accepts(site, site.credentials)
            life.require("a client connects with its old certificate", is_accepted)
            is_same = site.peer_ca == self.cluster.peer_ca
            life.require(
                "the present CAs return", is_same and site.ca_key == self.cluster.ca_keys[-1]
            )
            if not self.had_state and not site.signers:
                is_confirmed = "--trust-state-copy" in self.words
                life.require("an unsigned state needs its own confirmation", is_confirmed)
        elif site.ca_key not in self.cluster.ca_keys:
            life.note("restore without the state")
            own = (x for x in self.files if x.writer.cluster is self.cluster)
            if any(x.kind == "state" and x.store in self.target.stores for x in own):
                life.require("new CAs need consent", "--without-state" in self.words)
        elif knows_of_ca and site.ca_key != self.cluster.ca_keys[-1]:
            life.require("retired CAs need consent", "--with-former-cas" in self.words)

    def begin_timeline(self):
        site, cluster, number = self.site, self.cluster, self.old.number + 1
        if site.ca_key not in cluster.ca_keys:
            cluster, site.clone = Cluster(), None
        elif self.is_clone:
            cluster = Cluster(origin=cluster)
        elif not self.is_informed:
            cluster.blind_restores.append(number)
            if not self.had_state:  # an export names the old hosts, and they were seen to be empty
                cluster.protected = number
        site.timeline = Timeline(
            cluster, {0: self.target.keys}, number, self.target.position, self.old
        )
        site.has_old_export = False
        site.hand_out_certificates()
        cluster.ids.append(self.life.hosts.cluster_id(site))
        for file in set(self.life.stores.present()) - self.files:
            file.writer = site.timeline
