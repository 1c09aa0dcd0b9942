"""The kinds of cluster with which a sequence can begin, and how the user selects it."""

import random
from copy import replace
from dataclasses import dataclass

# The recommended releases, which get no warning, and the next patch of each.
OLD, OLD_PATCHED, NEW, NEW_PATCHED = RELEASES = ("3.5.37", "3.5.38", "3.6.18", "3.6.19")
BEFORE_3_5 = ("3.1.20", "3.2.32", "3.3.27", "3.4.45")
HOSTS = tuple(f"192.0.2.{number}" for number in range(10, 30))
PATRONI_HOST = "192.0.2.100"
ALL_HOSTS, ONE_HOST = OVER_SSH = ("--host", "one --host")
TLS = {
    "built": ("own", "own", "own", "own", "off", "off", "given", "requested"),
    "adopted": ("own", "own", "off", "given"),
    "external": ("off", "given"),
}


@dataclass(frozen=True)
class Variant:
    origin: str = "built"  # adopted: built by hand, then `adopt`; external: never adopted
    tls: str = "own"  # off; given: the user provides the certificates; requested: signs them
    # signer: a command of the user signs
    auth: bool = False
    consumers: bool = False
    members: int = 3
    release: str = OLD
    selection: str = "directory"  # -f; --state: with both options; --endpoints; OVER_SSH
    in_pods: bool = False
    # With our own CA: the file sets `leaf: 1y`, so that certificates expire within a sequence.
    yearly_certificates: bool = True

    @property
    def is_over_ssh(self):
        """It has no cluster file, and commands get its hosts."""
        return self.selection in OVER_SSH

    @property
    def is_only_api(self):
        """It has no cluster file, and commands get only its endpoints."""
        return self.origin == "external" and not self.is_over_ssh

    @property
    def has_outside_ca(self):
        return self.tls in ("given", "requested")

    @property
    def traits(self):
        extras = [name for name in ("auth", "consumers", "in_pods") if getattr(self, name)]
        return [
            self.origin,
            f"tls {self.tls}",
            *extras,
            f"{self.members} members",
            self.release,
            f"selected by {self.selection}",
        ]


def perhaps_in_pods(variant, seed):
    """A third of the clusters that etcdpilot builds with its own CAs, or without TLS."""
    is_possible = variant.origin == "built" and not variant.has_outside_ca
    if is_possible and random.Random(f"pods {seed}").random() < 1 / 3:
        return replace(variant, in_pods=True, consumers=False)
    return variant


def perhaps_with_signer(variant, seed):
    """A fifth of the clusters on hosts that etcdpilot would build with its own CAs."""
    is_possible = (variant.origin, variant.tls, variant.in_pods) == ("built", "own", False)
    if is_possible and random.Random(f"signer {seed}").random() < 1 / 5:
        return replace(variant, tls="signer")
    return variant


def perhaps_with_lasting_certificates(variant, seed):
    """A quarter of the clusters leave the lifetime of their certificates to the default."""
    return replace(variant, yearly_certificates=random.Random(f"leaf {seed}").random() >= 1 / 4)


def draw_variant(chance):
    origin = chance.choice(("built", "built", "built", "built", "adopted", "adopted", "external"))
    is_external = origin == "external"
    selections = ("--endpoints", "-f") if is_external else ("directory", "-f", "--state")
    return Variant(
        origin=origin,
        tls=chance.choice(TLS[origin]),
        auth=chance.random() < 0.3 and not is_external,
        consumers=chance.random() < 0.25 and not is_external,
        members=chance.choice((1, 3, 3, 3, 3, 5)),
        release=chance.choice((OLD, OLD, NEW)),
        selection=chance.choice(selections),
    )
