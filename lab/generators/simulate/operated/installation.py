"""An operator with one resource, and the person who edits that."""

import asyncio
import base64
import contextvars
import io
import json
import pickle
import shlex
import shutil
from contextlib import contextmanager, redirect_stderr, suppress
from functools import lru_cache
from types import SimpleNamespace

import pytest

from etcdpilot.backups import store_urls
from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.store_interface import StoreFailed
from etcdpilot.features.operator import round as rounds
from etcdpilot.features.operator import status_writer
from etcdpilot.features.operator.agenda import RoundOrder, RoundResult
from etcdpilot.features.operator.metrics import OperatorMetrics
from etcdpilot.kube import api_factory
from etcdpilot.model.plans.events import Done, Started
from etcdpilot.rendering import pods
from etcdpilot.state.runs import RunRecord
from etcdpilot.state.store import ELSEWHERE
from lab.generators.simulate import folder, in_pods
from lab.generators.simulate.consent import backups_of, only_on_lost_members
from lab.generators.simulate.operated.api import AdmittingKubernetes, OperatorKube
from lab.generators.simulate.operated.judge import Judge
from lab.generators.simulate.site import open_site
from lab.generators.simulate.terminal import CLUSTER, Command
from lab.generators.simulate.user import Failure, User
from lab.generators.simulate.variants import HOSTS
from lab.generators.simulate.world.kubernetes.objects import NAMESPACE, merged
from lab.generators.simulate.world.world import Controller, World

KEY = f"{NAMESPACE}/{CLUSTER}"
AUTOMATIC = ["certificates", "defragment", "nospace", "replace"]


@contextmanager
def operated_site(workplace=None):
    """Open a site whose object store is a directory. A round runs in this process."""
    with open_site(workplace) as site, pytest.MonkeyPatch.context() as patch:
        site.stage.kube = OperatorKube(site.stage)
        patch.setattr(api_factory, "open_api", lambda *_, **__: site.stage.kube)
        patch.setattr(store_urls, "_object_store", lambda url, *_: bucket_of(site, url))
        patch.setattr(rounds, "confine", lambda *_, **__: None)
        patch.setattr(rounds, "signal", SimpleNamespace(alarm=lambda _: None))
        patch.setattr(RunRecord, "note", lambda _, event: show_step(site.world.controller, event))
        for module in (rounds, status_writer):
            patch.setattr(module, "log", lambda text: site.world.controller.record("log", text))
        as_text = lru_cache(1024)(lambda text, real=pods.as_text: real(json.loads(text)))
        patch.setattr(pods, "as_text", lambda document: as_text(json.dumps(document)))  # for speed
        yield site


def show_step(controller, event):
    """A command on a laptop records its steps by itself."""
    if isinstance(controller, RoundProcess):
        controller.record("step", event)


def bucket_of(site, url):
    if site.world.kubernetes.is_store_down:
        raise StoreFailed(url, f"{url} does not answer.")
    return Bucket(site.home / url.removeprefix("s3://"))


class Bucket(DirectoryStore):
    """A directory with the URL of an object store."""

    @property
    def url(self):
        return f"s3://{self.root.name}"


class RoundProcess(Command):
    """`meanwhile`: what happens, by `Started` or `Done` and how many of those there were."""

    def __init__(self, owner, killed_at, meanwhile):
        super().__init__(owner.site.stage, owner.site.home, killed_at, None)
        self.owner, self.meanwhile, self.seen = owner, meanwhile, []

    def record(self, kind, document):
        if self.is_dead:
            return
        if kind == "log":
            self.owner.transcript.append(f"  {self.owner.world.seconds:.0f} s: {document}")
        elif isinstance(document, Started | Done):
            self.seen.append(type(document))
            self.owner.judge.see_step(document)
            if happen := self.meanwhile.get((type(document), self.seen.count(type(document)))):
                with self.owner.world.ledger.disaster():
                    happen()

    def moment(self):
        self.owner.judge.see_world()
        super().moment()

    def time_moved(self):
        super().time_moved()
        if not self.is_dead:
            self.owner.judge.during_round()

    def run(self):
        world, result = self.stage.world, RoundResult()
        order = RoundOrder(KEY, str(self.home / "operator"), "busybox")
        world.controller, world.changed_at = self, world.seconds
        self.stage.set_wall_clock()
        ELSEWHERE.clear()
        try:
            with suppress(asyncio.CancelledError), redirect_stderr(io.StringIO()):
                result = contextvars.Context().run(rounds.run_round, order)
        finally:
            world.controller = Controller()
        if self.is_dead:
            folder.put_back(self.home, self.last_files)
        return result


class Owner(User):
    """`intended`: the spec without the owner's mistakes."""

    def __init__(self, site):
        super().__init__(site)
        self.intended, self.metrics = self.resource["spec"], OperatorMetrics()
        self.judge = Judge(self)

    @property
    def resource(self):
        return self.world.kubernetes.objects.get("EtcdCluster", CLUSTER)

    @property
    def status(self):
        return self.resource["status"]

    @property
    def conditions(self):
        return {each["type"]: each["status"] for each in self.status.get("conditions", ())}

    @property
    def members(self):
        return in_pods.members_of(SimpleNamespace(world=self.world, read=lambda: self.intended))

    def annotation(self, name):
        return self.resource["metadata"].get("annotations", {}).get(f"etcdpilot.invalid/{name}")

    def annotate(self, name, value):
        self.say(f"annotates {name}={value}")
        change = {"metadata": {"annotations": {f"etcdpilot.invalid/{name}": value}}}
        self.world.kubernetes.objects.replace(merged(self.resource, change))

    def approve(self):
        if self.conditions["ApprovalNeeded"] == "True":
            self.annotate("approve", self.status["approval"]["digest"])

    def follow(self, advice):
        """Type the first command of this advice that changes the resource, with kubectl."""
        for line in advice.replace("$(date +%s)", str(int(self.world.now))).splitlines():
            if line.strip().startswith("kubectl annotate"):
                note = shlex.split(line)[-1].removeprefix("etcdpilot.invalid/")
                name, _, value = note.partition("=")
                self.annotate(name.removesuffix("-"), value or None)
                return
            if line.strip().startswith("kubectl patch") and " etcdcluster " in line:
                self.edit(json.loads(shlex.split(line)[-1])["spec"])
                return
        if "etcdpilot " in advice:
            raise Failure(f"The next step needs more than kubectl: {advice}")

    def edit(self, change=None, mistake=None, *, is_invalid=False):
        """Write the intended spec, which takes an earlier mistake back."""
        self.say(f"changes {change}, with the mistake {mistake}")
        self.intended = merged(self.intended, change or {})
        spec = merged(self.intended, mistake or {})
        self.world.kubernetes.objects.replace(self.resource | {"spec": spec})
        self.judge.is_invalid = is_invalid

    def restart_operator(self):
        self.say("the operator starts in a new pod")
        shutil.rmtree(self.site.home / "operator", ignore_errors=True)
        self.metrics = OperatorMetrics()

    def round(self, *, after=2.0, killed_at=0, meanwhile=None):
        self.world.pass_time(after)
        self.world.pass_time(1.0)  # in which deleted pods get their successors
        self.judge.before_round()
        process = RoundProcess(self, killed_at, meanwhile or {})
        ledger, backups = self.world.ledger, backups_of(self)
        ledger.begin(only_on_lost_members(self.world, backups), backups)  # it may replace them
        result = process.run()
        ledger.end(json.dumps(self.resource.get("status")), is_killed=process.is_dead)
        if self.world.leader and not process.is_dead:
            ledger.spend_consent()
        phase = "killed" if process.is_dead else self.status.get("phase")
        self.transcript.append(f"[round at {self.world.seconds:.0f} s: {phase} {self.conditions}]")
        self.counts["round", phase] += 1
        self.metrics.statuses[KEY] = self.status
        self.metrics.count(KEY, result, self.world.now)
        if not process.is_dead:
            self.judge.after_round()
        self.check_promises()


def owner_of(site, variant, *, is_bare=False):
    """Return the owner of a healthy cluster that the operator has built. `is_bare`: its spec has
    neither backups nor maintenance."""
    site.variant = variant
    kind = ("operated", variant, is_bare)
    if kind not in site.built:
        folder.put_back(site.home, {})
        site.stage.enter(world_with_resource(variant, is_bare=is_bare), 0)
        Owner(site).round()
        site.built[kind] = pickle.dumps(site.world), folder.copy_of(site.home)
    world, files = site.built[kind]
    folder.put_back(site.home, files)
    site.stage.enter(pickle.loads(world), 1)
    owner = Owner(site)
    assert owner.status["phase"] == "Healthy", owner.status
    return owner


def world_with_resource(variant, *, is_bare=False):
    world = World(HOSTS)
    world.kubernetes = AdmittingKubernetes(world, in_pods.NODES)
    backup = {"store": "s3://bucket", "secret": "login", "schedule": "hourly", "keep": {"last": 1}}
    spec = {
        "members": variant.members,
        "etcd": {"version": variant.release},
        "tls": {"mode": "off" if variant.tls == "off" else "mutual"},
    }
    if variant.tls != "off" and variant.yearly_certificates:
        spec["tls"]["lifetime"] = {"leaf": "1y"}
    if not is_bare:
        spec |= {"backup": backup, "upkeep": {"automatic": AUTOMATIC, "repair-after": "1s"}}
    login = dict.fromkeys(
        ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), base64.b64encode(b"x").decode()
    )
    for kind, name, content in (
        ("EtcdCluster", CLUSTER, {"spec": spec}),
        ("Secret", "login", {"data": login}),
    ):
        world.kubernetes.objects.create(
            {"kind": kind, "metadata": {"name": name, "namespace": NAMESPACE}, **content}
        )
    return world
