"""Judges revocations by the certificates that the world has seen, not by etcdpilot's records."""

from lab.generators.simulate.world.tls import Party, listed_serials, parsed, refuses_by_list

CLIENT = "web"
STILL_OPEN = "may still be open"


def arguments_of(user, name, option):
    """Revoke a client with one or two certificates, a former member, or what a renewal replaces."""
    if option < 2:
        for _ in range(1 + option):
            user.type(f"pki client {CLIENT} --days 3000 --out {user.site.home}/client-revoked")
        return CLIENT
    if option == 2:
        former = user.revocations.owned.keys() - {CLIENT, *(x["name"] for x in user.members)}
        return min(former, default=name)
    user.type("pki renew")
    return f"{name} --replaced"


def serial_of(certificate):
    return parsed(certificate)[0].serial_number


class Revocations:
    """Remembers whose each certificate was, and which of them no member may accept any more."""

    def __init__(self):
        self.owned = {}  # by name: all certificates that it was seen to have
        self.ended = set()  # those that a successful `pki revoke` has named
        self.lists = {}  # by host and path: the serial numbers that were last seen there

    def look(self, user):
        """Note the certificates of the members and of the client."""
        for process in user.world.processes if user.site.variant.origin == "built" else ():
            own = {process.party(prefix).certificate for prefix in ("", "peer-")} - {b""}
            self.owned.setdefault(process.options["name"], set()).update(own)
        for file in user.site.home.glob(f"client-*/{CLIENT}.crt"):
            self.owned.setdefault(CLIENT, set()).add(file.read_bytes())

    def harms(self, user, name, result, processes_before):
        """Yield what a command has done wrong about revocations."""
        if name == "destroy":
            self.__init__()
            return
        self.look(user)
        yield from self.shortened_lists(user)
        yield from locked_out_members(user)
        if name != "pki revoke" or result.code != 0:
            return
        named = self.named_by(user, result.words)
        self.ended |= named
        if any(accepts(process, each) for process in members_of(user) for each in named):
            yield "`pki revoke` has succeeded, but a member accepts a certificate of that name."
        is_new = bool(result.events("done"))
        is_old = any(each is before for each in members_of(user) for before in processes_before)
        has_all = sum("revocation list" in x["step"] for x in result.events("done")) == 1
        if is_new and has_all and is_old and self.was_first(user) and STILL_OPEN not in result.text:
            yield "`pki revoke` has succeeded, and has not said that connections may still be open."

    def was_first(self, user):
        """Tell whether no earlier `pki revoke` may have restarted some of the members."""
        return sum(each.words[:2] == ("pki", "revoke") for each in user.results) == 1

    def named_by(self, user, words):
        """Return the certificates that this command must end.

        A state that was lost, reverted or copied may know only the newest one of the client.
        """
        name, certificates = words[2], set(self.owned.get(words[2], ()))
        has_reverted = any(each.words[:2] == ("state", "revert") for each in user.results)
        if "state lost" in user.notes or user.second or has_reverted:
            newest = user.site.home / f"client-revoked/{name}.crt"
            is_just_issued = (
                user.results[-2].words[:2] == ("pki", "client") if newest.exists() else False
            )
            return {newest.read_bytes()} if is_just_issued and user.results[-2].code == 0 else set()
        if name in (each["name"] for each in user.members):
            running = [each for each in members_of(user) if each.options["name"] == name]
            if not running:  # nothing shows which it uses
                return set()
            for process in members_of(user):
                certificates -= {process.party(prefix).certificate for prefix in ("", "peer-")}
        now = user.world.now
        return {x for x in certificates if parsed(x)[0].not_valid_after_utc.timestamp() > now}

    def shortened_lists(self, user):
        """Compare each running member's list with what it had before."""
        for process in members_of(user):
            serials = listed_serials(process.party().revocation_list or b"")
            place = (process.machine.address, process.options["name"])
            if serials is None:
                continue
            if self.lists.get(place, serials) - serials and not is_all_forgotten(user):
                yield "The revocation list of a member has become shorter."
            self.lists[place] = serials

    def is_undone(self, user):
        """Tell whether a member of the healthy cluster accepts a certificate that was revoked."""
        is_accepted = any(accepts(process, x) for process in members_of(user) for x in self.ended)
        return is_accepted and not is_all_forgotten(user)


def is_all_forgotten(user):
    """Tell whether the state was lost, and also a host that may have had the only longer list."""
    is_lost = not all(each.is_on for each in user.world.machines.values())
    return is_lost and "state lost" in user.notes


def members_of(user):
    """Return the processes that serve the cluster now."""
    leader = user.world.leader
    return [each for each in user.world.processes if leader and each.leader is leader]


def accepts(process, certificate):
    """Tell whether the list of either port lets this certificate in, although its CA is trusted."""
    for prefix in ("", "peer-"):
        server = process.party(prefix)
        is_trusted = any(
            each.subject == parsed(certificate)[0].issuer for each in parsed(server.trusted)
        )
        if is_trusted and not refuses_by_list(server, Party(certificate=certificate)):
            return True
    return False


def locked_out_members(user):
    members = members_of(user)
    for server in members:
        listed = listed_serials(server.party().revocation_list or b"") or frozenset()
        own = (each.party(prefix).certificate for each in members for prefix in ("", "peer-"))
        if listed and any(certificate and serial_of(certificate) in listed for certificate in own):
            yield "A member's certificate is on a revocation list."
            return
