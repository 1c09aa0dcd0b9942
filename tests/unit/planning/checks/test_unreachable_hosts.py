"""Hosts that fail for the same cause are reported once, in their order."""

from types import SimpleNamespace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.knowledge import Unknown
from etcdpilot.planning.checks.ownership_checks import unreachable_refusals

SUDO = "admin may not become root without a password."


def failed(name, cause):
    remedy = Remedy("Log in by hand:", Command.shell("ssh {}", name))
    return name, Unknown(f"{name} failed. {cause}", remedy, cause=cause)


def test_each_cause_is_said_once_and_the_advice_for_each_host_stays():
    hosts = (failed("a", SUDO), failed("b", "No route."), failed("c", SUDO), failed("d", SUDO))
    sudo, route = unreachable_refusals(frozenset("abc"), SimpleNamespace(hosts=hosts))
    assert sudo.what == "The hosts of a and c cannot be checked."
    assert sudo.why == f"a failed. {SUDO} The same holds for c."
    assert [str(each) for each in sudo.remedy.commands] == ["ssh a", "ssh c"]
    assert str(sudo.remedy).count("Log in by hand") == 1
    assert (route.what, route.why) == ("The host of b cannot be checked.", "b failed. No route.")
