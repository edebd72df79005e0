"""Random v3 requests, valid and invalid, of users with few permissions."""

READ, WRITE, READWRITE = 0, 1, 2
# Each user has a role of the same name.
PERMISSIONS = {
    "root": [],
    "alice": [(READWRITE, "a", "d"), (READWRITE, "a", ""), (WRITE, "d", "e")],
    "bob": [(READWRITE, "c", "f"), (READ, "a", "b")],
}
KEYS = "abcdef"
LEASES = [1, 2, 3]


def put(key, **fields):
    return {"request_put": {"key": key, **fields}}


def get(key, **fields):
    return {"request_range": {"key": key, **fields}}


def nested(*operations):
    return {"request_txn": {"success": list(operations)}}


def grant(role, kind, key, end):
    return {"name": role, "perm": {"permType": kind, "key": key, "range_end": end}}


class RandomRequests:
    def __init__(self, chance):
        self.chance = chance
        self.revision, self.may_crash_etcd = 1, False

    def draw(self, revision, may_crash_etcd):
        """Returns a user, a method and its fields. `revision` is the current one of the cluster."""
        self.revision, self.may_crash_etcd = revision, may_crash_etcd
        if self.one_in(5):
            return ("alice" if self.one_in(8) else "root", *self.administration())
        lease = self.chance.choice(LEASES)
        return (self.chance.choice(list(PERMISSIONS)), *self.chance.choice([
            ("Put", self.put()), ("Put", self.put()), ("DeleteRange", self.delete()),
            ("LeaseGrant", {"ID": lease, "TTL": self.rarely(10 ** 10, 3600)}),
            self.rarely(("LeaseRevoke", {"ID": lease}), ("Put", self.put())),
            *[("Txn", self.txn(depth=2))] * 5]))

    def one_in(self, count):
        return self.chance.randrange(count) == 0

    def rarely(self, rare, usual):
        return rare if self.one_in(6) else usual

    def crashing(self, rare, usual):
        return self.rarely(rare, usual) if self.may_crash_etcd else usual

    def range(self):
        end = self.chance.choice([*KEYS, "\0"]) if self.one_in(3) else ""
        return {"key": self.chance.choice(KEYS), "range_end": end}

    def put(self):
        value = self.crashing({"ignore_value": True}, {"value": str(self.chance.random())})
        return {"key": self.chance.choice(KEYS), "prev_kv": self.one_in(4),
                "lease": self.chance.choice(LEASES) if self.one_in(3) else 0, **value}

    def delete(self):
        return {**self.range(), "prev_kv": self.one_in(4)}

    def operation(self, depth):
        if depth and self.one_in(4):
            return {"request_txn": self.txn(depth - 1)}
        revision = self.rarely(self.chance.choice([-2, 1, self.revision, self.revision + 1]), 0)
        return self.chance.choice([
            put(**self.put()), put(**self.put()), {"request_delete_range": self.delete()},
            get(**self.range(), revision=revision, sort_target=self.crashing(9, 0))])

    def txn(self, depth):
        compare = [{**self.range(), "version": 1, "result": self.chance.randrange(4)}]
        return {"compare": compare if self.one_in(3) else [],
                "success": [self.operation(depth) for _ in range(self.chance.randint(1, 2))],
                "failure": [self.operation(depth)] if self.one_in(3) else []}

    def administration(self):
        key, end = self.range().values()
        role = self.crashing(self.chance.choice(["", "r" * 40_000]), "extra")
        password = self.chance.choice([{"password": "p"}, {"password": "p" * 80}, {"password": "p\0"},
                                       {"hashedPassword": "?"}, {}])
        permission = grant("extra", self.chance.randrange(3), self.rarely("", key), end)
        return self.chance.choice([
            ("RoleAdd", {"name": role}), self.rarely(("RoleDelete", {"role": role}), ("RoleAdd", {"name": role})),
            *[("RoleGrantPermission", self.crashing({"name": "extra"}, permission))] * 2,
            ("RoleRevokePermission", {"role": role, "key": key, "range_end": end}),
            ("UserGrantRole", {"user": "bob", "role": role}), ("UserRevokeRole", {"name": "bob", "role": role}),
            ("UserAdd", {"name": self.rarely("", "carol"), "options": {"no_password": self.one_in(6)}, **password}),
            ("UserChangePassword", {"name": "carol", **password}), ("UserDelete", {"name": "carol"}),
            ("Compact", {"revision": self.revision + self.chance.randint(-5, 1)}),
            *[("Alarm", {"action": "ACTIVATE" if self.one_in(4) else "DEACTIVATE", "memberID": 1,
                         "alarm": self.crashing(self.chance.choice([0, 9]), 1)})] * 2])
