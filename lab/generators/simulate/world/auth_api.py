"""etcd's API for users and roles."""

from lab.generators.simulate.world.calls import Call, refusal
from lab.generators.simulate.world.store import User, without


def failed(text):
    return refusal("FAILED_PRECONDITION", text)


class AuthApi(Call):
    def authenticate(self, request):
        """Like etcd's simple tokens, one is known only to the processes that run now."""
        if not self.store.has_auth:
            raise failed("authentication is not enabled")
        user = self.store.users.get(request.name)
        if user is None or user.password != request.password:
            raise refusal("INVALID_ARGUMENT", "authentication failed, invalid user ID or password")
        token = str(self.world.number())
        group = [each.pid for each in self.world.processes if each.leader is self.process.leader]
        self.world.tokens[token] = request.name, group
        return {"token": token}

    def auth_status(self, request):
        return {"enabled": self.store.has_auth}

    def auth_enable(self, request):
        if "root" not in self.user("root").roles:
            raise failed("root user does not have root role")
        self.change("enabling auth", self.store.next(has_auth=True))

    def auth_disable(self, request):
        self.change("disabling auth", self.store.next(has_auth=False))

    def user(self, name):
        if name not in self.store.users:
            raise failed("user name not found")
        return self.store.users[name]

    def role(self, name):
        if name not in self.store.roles:
            raise failed("role name not found")
        return self.store.roles[name]

    def set_user(self, name, user):
        self.change(f"changing {name}", self.store.next(users=self.store.users | {name: user}))

    def set_role(self, name, permissions):
        self.change(
            f"changing {name}", self.store.next(roles=self.store.roles | {name: permissions})
        )

    def user_list(self, request):
        return {"users": sorted(self.store.users)}

    def user_get(self, request):
        return {"roles": sorted(self.user(request.name).roles)}

    def user_add(self, request):
        if request.name in self.store.users:
            raise failed("user name already exists")
        self.set_user(request.name, User(None if request.options.no_password else request.password))

    def user_delete(self, request):
        self.user(request.name)
        self.change(
            "deleting a user", self.store.next(users=without(self.store.users, request.name))
        )

    def user_change_password(self, request):
        user = self.user(request.name)
        if user.password is not None:
            self.set_user(request.name, user._replace(password=request.password))
            for token, (name, _) in self.world.tokens.items():
                if name == request.name:
                    self.world.tokens[token] = name, ()

    def user_grant_role(self, request):
        user = self.user(request.user)
        if request.role != "root":
            self.role(request.role)
        self.set_user(request.user, user._replace(roles=user.roles | {request.role}))

    def user_revoke_role(self, request):
        user = self.user(request.name)
        if request.role not in user.roles:
            raise failed("role is not granted to the user")
        self.set_user(request.name, user._replace(roles=user.roles - {request.role}))

    def role_list(self, request):
        return {"roles": sorted(self.store.roles)}

    def role_get(self, request):
        names = ("type", "key", "range_end")
        return {
            "permissions": [
                dict(zip(names, each, strict=True)) for each in sorted(self.role(request.role))
            ]
        }

    def role_add(self, request):
        if request.name in self.store.roles:
            raise failed("role name already exists")
        self.set_role(request.name, frozenset())

    def role_delete(self, request):
        self.role(request.role)
        users = {
            name: user._replace(roles=user.roles - {request.role})
            for name, user in self.store.users.items()
        }
        roles = without(self.store.roles, request.role)
        self.change("deleting a role", self.store.next(users=users, roles=roles))

    def role_grant_permission(self, request):
        new = request.permission
        others = {each for each in self.role(request.name) if each[1:] != (new.key, new.range_end)}
        self.set_role(request.name, frozenset({*others, (new.type, new.key, new.range_end)}))

    def role_revoke_permission(self, request):
        place = request.key, request.range_end
        self.set_role(
            request.role, frozenset(each for each in self.role(request.role) if each[1:] != place)
        )
