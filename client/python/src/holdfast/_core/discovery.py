"""Finds the leader: handshake, protocol version and cluster identity (PROTOCOL.md, sections 15, 19, 20)."""

import math
import random
from dataclasses import dataclass
from logging import DEBUG, WARNING
from typing import TYPE_CHECKING

from ..errors import Error, Refused, Unavailable, Unsupported, WrongCluster
from . import options, wire
from .link import Identity, Link, Rejected, Request, WrongPort, refusal
from .scheduler import Steps, Task

if TYPE_CHECKING:
    from .engine import Engine

AGREEMENT_TIMEOUT = 0.2  # for the other endpoints to present their ID before the first one is accepted
MAX_BACKOFF = 0.4
MAX_HINTS = 8
FALLBACK_MEMORY = 30.0
SPARE_TIME = 0.4  # for which the address of a suspected leader is left alone, because it may just be slow


class _OnlyVersion1(Unavailable):
    """The node rejected a version 2 hello."""


@dataclass(eq=False)
class Address:
    name: str
    endpoint: bool  # configured, as opposed to learned from a redirect
    task: Task[None] | None = None
    next_at: float = -math.inf
    tried_at: float = -math.inf
    failures: int = 0
    tried: bool = False  # in this search
    error: Error | None = None  # of the latest attempt in this search
    seen: Identity = Identity()  # in the latest attempt in this search; endpoints only
    referrer: Identity = Identity()  # the cluster of the node that redirected here
    allow_v1: bool = False  # that cluster may have members with only version 1
    v1_until: float = -math.inf
    named: str = ""  # the leader that it last named


class Discovery:
    def __init__(self, engine: "Engine") -> None:
        self.engine = engine
        self.config = engine.config
        self.addresses = {name: Address(name, True) for name in self.config.endpoints}
        self.cluster = Identity()  # the latest one with an ID
        self.leader = Identity()
        self.reached = False  # a leader, at any time
        self.began: float | None = None  # start of the search in progress

    def search(self) -> None:
        """Poll every address for as long as the engine needs a leader."""
        if self.began is None:
            self.began = self.engine.now()
            for address in self.addresses.values():
                address.tried, address.error, address.seen, address.named = False, None, Identity(), ""
        for address in self.addresses.values():
            if address.task is None or address.task.done:
                address.task = self.engine.start(Task(self._poll(address), daemon=True))

    def failure(self) -> Error:
        """Explain why there is no leader."""
        errors = [(a.name, a.error) for a in self.addresses.values() if a.error]
        detail = "; ".join(f"{name}: {error}" for name, error in errors) or "no node has answered"
        if any(isinstance(error, WrongCluster) for _, error in errors):
            return WrongCluster(detail)
        for _, error in errors:
            if isinstance(error, Unsupported) or isinstance(error, Refused) and self._hopeless():
                return type(error)(detail, error.code)
        return Unavailable(f"no leader reachable: {detail}")

    def _hopeless(self) -> bool:
        # Once a leader has been reached, an HTTP reply may be a proxy's report of an outage.
        return all(isinstance(a.error, (Refused, Rejected, WrongCluster))
                   or isinstance(a.error, WrongPort) and not self.reached for a in self.addresses.values())

    def follow(self, link: Link) -> None:
        """Learn the leader's address, and what to expect there, from a redirect on link."""
        try:
            name = options.endpoint(link.moved) if link.moved else link.address
        except ValueError as error:
            self.engine.log(WARNING, "%s redirected to an invalid address: %s", link.address, error)
            return
        if name == link.address:
            return
        source = self.addresses.get(link.address)
        if name not in self.addresses:
            hints = [a for a in self.addresses.values() if not a.endpoint]
            if len(hints) >= MAX_HINTS:
                del self.addresses[max(hints, key=lambda a: a.failures).name]
            self.addresses[name] = Address(name, False)
        target = self.addresses[name]
        if link.peer.oldest:
            target.referrer, target.allow_v1 = link.peer, link.peer.oldest == 1
        else:
            target.referrer = source.referrer if source and not source.endpoint else Identity()
            target.allow_v1 = not self.config.cluster_name
        target.next_at = min(target.next_at, target.tried_at + 0.02)
        if target.task:
            self.engine.wake(target.task)
        if self.engine.needs_leader():
            self.search()

    def back_off(self, name: str) -> None:
        if address := self.addresses.get(name):
            now = self.engine.now()
            slow = self.began is not None and now - self.began > 2
            pause = MAX_BACKOFF if slow else min(0.02 * 2 ** min(address.failures, 3), 0.1)
            address.failures += 1
            address.tried_at, address.next_at = now, now + max(0.02, random.uniform(pause / 2, pause))

    def _spared_until(self, address: Address) -> float:
        """A sole endpoint is not spared, because it may be a load balancer and the only way to another leader."""
        silent = self.engine.suspected()
        if silent and silent.address == address.name and self.config.endpoints != [address.name]:
            return silent.overdue_at() + SPARE_TIME
        return -math.inf

    def _poll(self, address: Address) -> Steps[None]:
        engine = self.engine
        while engine.needs_leader() and self.addresses.get(address.name) is address:
            if engine.now() < (due := max(address.next_at, self._spared_until(address))):
                yield min(due, engine.now() + 0.05)
                continue
            try:
                yield from self._try(address)
            except Error as error:
                if str(error) != str(address.error):
                    engine.log(DEBUG, "no session with %s: %s", address.name, str(error))
                address.error = error
                self.back_off(address.name)
                if self._hopeless():
                    engine.fail_waiters()
        if not engine.needs_leader():
            self.began = None

    def _try(self, address: Address) -> Steps[None]:
        link = None
        try:
            link = yield from self._negotiate(address)
        finally:
            address.tried = True
            address.seen = link.peer if link and address.endpoint else Identity()
            for other in self.addresses.values():
                if other.task and other is not address:
                    self.engine.wake(other.task)
        try:
            if link.moved is not None:
                address.named = link.moved
                self.follow(link)
                raise Unavailable(f"not the leader, which is {link.moved!r}" if link.moved else "knows no leader")
            yield from self._admit(link)
        except Error as error:
            link.close(error)
            raise
        self.began = address.error = None
        for other in self.addresses.values():
            other.failures = 0
            other.allow_v1 &= link.peer.oldest < 2  # any upgrade is over
        self.engine.adopt(link)

    def _admit(self, link: Link) -> Steps[None]:
        """Raise unless the endpoints agree with the identity of this leader."""
        engine, peer = self.engine, link.peer
        new = peer.id not in (0, self.cluster.id)
        downgrade = not peer.oldest and self.leader.oldest > 1
        if new or downgrade:
            full_attempt = MAX_BACKOFF + self.config.connect_timeout
            until = engine.now() + (full_attempt if new and self.cluster.id else AGREEMENT_TIMEOUT)
            while engine.now() < until and any(a.endpoint and not a.tried for a in self.addresses.values()):
                yield until
        if link.error or not engine.needs_leader():
            raise link.error or Unavailable("another connection was faster")
        seen = [a for a in self.addresses.values() if a.seen.id]
        if downgrade and seen and all(a.seen.oldest > 1 for a in seen):
            raise WrongCluster(f"the node has only protocol version 1, but {seen[0].seen} has no such member")
        if new:
            for other in seen:
                if other.seen.id != peer.id:
                    raise WrongCluster(f"the node belongs to {peer}, but {other.name} belongs to {other.seen}; "
                                       "list the nodes of one cluster only")
            if self.cluster.id:
                if not seen:
                    raise WrongCluster(f"the node belongs to {peer}, but the endpoints belonged to {self.cluster}")
                engine.replace_cluster(f"the endpoints now belong to {peer}, which has replaced {self.cluster}",
                                       renamed=peer.name != self.cluster.name)
            self.cluster = peer
        self.leader, self.reached = peer, True

    def _expected(self, address: Address) -> Identity:
        if address.endpoint:
            return Identity()
        return self.cluster if self.cluster.id and not address.referrer.id else address.referrer

    def _check(self, address: Address, peer: Identity) -> None:
        """Raise unless a node at address may present this identity."""
        name, expected = self.config.cluster_name, self._expected(address)
        if not peer.oldest:
            if name and not address.allow_v1:
                raise Unsupported(f"the node has only protocol version 1, so it cannot confirm that it belongs to "
                                  f"cluster {name!r}; upgrade it, or connect without a cluster name", wire.UNSUPPORTED)
            if expected.oldest and not address.allow_v1:
                raise WrongCluster(f"the node has only protocol version 1, so it is not a member of {expected}")
        elif expected.id and not peer.id and peer.name == expected.name:
            raise Unavailable("the node has not joined a cluster yet")
        elif peer.id != expected.id if expected.id else expected.oldest and peer.name != expected.name:
            raise WrongCluster(f"the node belongs to {peer}, but a node of {expected} redirected there; "
                               "check --advertise-client-addr on each node")
        elif name and peer.name != name:
            raise WrongCluster(f"the node belongs to {peer}, not to cluster {name!r}; check the endpoints")

    def _negotiate(self, address: Address) -> Steps[Link]:
        """Return a link whose ping was answered, in the highest version that the node has."""
        if self.engine.now() < address.v1_until:
            # A remembered fallback is only for polling: any news is confirmed by asking for version 2 again.
            until, address.v1_until = address.v1_until, -math.inf
            link = yield from self._greet(address, 1)
            if link.moved in ("", address.named):
                address.v1_until = until
                return link
            link.close(Unavailable("asking for version 2 again"))
        try:
            return (yield from self._greet(address, 2))
        except _OnlyVersion1:
            link = yield from self._greet(address, 1)
            address.v1_until = self.engine.now() + FALLBACK_MEMORY
            return link

    def _greet(self, address: Address, version: int) -> Steps[Link]:
        engine = self.engine
        if version == 1:
            self._check(address, Identity())
        link = engine.dial(address.name)
        try:
            while not link.connected:
                if link.error:
                    raise link.error
                yield math.inf
            yield from self._handshake(address, link, version)
            return link
        except Error as error:
            link.close(error)
            if version == 2 and isinstance(error, Refused) and error.code == wire.BAD_VERSION:
                raise _OnlyVersion1 from None
            raise

    def _handshake(self, address: Address, link: Link, version: int) -> Steps[None]:
        config = self.config
        steps = [(b"H", (version,), config.label), (b"U", (), config.secret), (b"P", (), b"")]
        if not config.secret:
            batches = [steps[::2]]
        elif version == 2 and (config.cluster_name or not address.endpoint):
            batches = [steps[:1], steps[1:]]  # the secret is held back until the identity has been checked
        else:
            batches = [steps]
        silent = self.engine.suspected()  # a follower holds a probe with its epoch until it knows another leader
        probe = wire.PROBE_OWNER | (silent.epoch & 0xFFFF if silent else 0)
        for batch in batches:
            owners = [probe if (op, version) == (b"P", 2) else self.engine.new_owner() for op, _, _ in batch]
            requests = [link.expect(op[0], owner, self.engine.now()) for (op, _, _), owner in zip(batch, owners)]
            frames = [wire.encode(op, *head, r.owner, text=text) for (op, head, text), r in zip(batch, requests)]
            link.network.write(link, b"".join(frames), False)
            for request in requests:
                reply = yield from self._reply(request)
                if reply.op in "HI" and (reply.op == "I") != (version == 2):
                    raise Unavailable(f"reply {reply.op} does not answer a hello of version {version}")
                if reply.op == "I":
                    link.peer = Identity(reply.text, reply.fields[0] << 64 | reply.fields[1], reply.fields[2])
                    self._check(address, link.peer)
        if link.moved is None and version == 2 and not link.peer.id:
            raise Unavailable("the node has just joined a cluster")

    def _reply(self, request: Request) -> Steps[wire.Reply]:
        until = self.engine.now() + self.config.connect_timeout
        while request.reply is None:
            if request.link.error or self.engine.polled_at >= until:
                raise request.link.error or Unavailable(f"no reply within {self.config.connect_timeout:g} s")
            yield until
        if request.reply.op == "E":
            raise refusal(request.reply)
        return request.reply
