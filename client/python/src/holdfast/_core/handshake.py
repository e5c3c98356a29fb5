"""One attempt to connect to a node: protocol version, identity and secret (PROTOCOL.md, sections 15, 19, 20)."""

import math

from ..errors import Error, Refused, Unavailable, Unsupported, WrongCluster
from . import wire
from .discovery import IP
from .link import Identity, Link, Request, new_owner, refusal
from .options import Config
from .records import Record
from .scheduler import Steps
from .sessions import Sessions

FALLBACK_MEMORY = 30.0


class _OnlyVersion1(Unavailable):
    """The node rejected a version 2 hello."""


class Handshake:
    def __init__(self, config: Config, sessions: Sessions, record: Record, ip: IP) -> None:
        self.config = config
        self.sessions = sessions
        self.scheduler = sessions.scheduler
        self.record = record
        self.ip = ip

    def _expected(self) -> Identity:
        referrer, cluster = self.record.referral.cluster, self.sessions.cluster
        if self.record.endpoint:
            return Identity()
        return cluster if cluster.id and not referrer.id else referrer

    def _check(self, peer: Identity) -> None:
        """Raise unless the node may present this identity."""
        referral, name, expected = self.record.referral, self.config.cluster_name, self._expected()
        if not peer.oldest:
            if name and not referral.allow_v1:
                raise Unsupported(f"the node has only protocol version 1, so it cannot confirm that it belongs to "
                                  f"cluster {name!r}; upgrade it, or connect without a cluster name", wire.UNSUPPORTED)
            if expected.oldest and not referral.allow_v1:
                raise WrongCluster(f"the node has only protocol version 1, so it is not a member of {expected}")
        elif expected.id and not peer.id and peer.name == expected.name:
            raise Unavailable("the node has not joined a cluster yet")
        elif peer.id != expected.id if expected.id else expected.oldest and peer.name != expected.name:
            raise WrongCluster(f"the node belongs to {peer}, but a node of {expected} redirected there; "
                               "check --advertise-client-addr on each node")
        elif name and peer.name != name:
            raise WrongCluster(f"the node belongs to {peer}, not to cluster {name!r}; check the endpoints")

    def run(self) -> Steps[Link]:
        """Return a link whose ping was answered, in the highest version that the node has."""
        record = self.record
        if self.scheduler.now() < record.v1_until:
            # A remembered fallback is only for polling: any news is confirmed by asking for version 2 again.
            until, record.v1_until = record.v1_until, -math.inf
            link = yield from self._greet(1)
            if link.moved in ("", record.named):
                record.v1_until = until
                return link
            link.close(Unavailable("asking for version 2 again"))
        try:
            return (yield from self._greet(2))
        except _OnlyVersion1:
            link = yield from self._greet(1)
            record.v1_until = self.scheduler.now() + FALLBACK_MEMORY
            return link

    def _greet(self, version: int) -> Steps[Link]:
        if version == 1:
            self._check(Identity())
        link = self.sessions.dial(self.record.target, self.ip)
        try:
            while not link.connected:
                if link.error:
                    raise link.error
                yield math.inf
            yield from self._handshake(link, version)
            return link
        except Error as error:
            link.close(error)
            if version == 2 and isinstance(error, Refused) and error.code == wire.BAD_VERSION:
                raise _OnlyVersion1 from None
            if isinstance(error, Refused) and error.code == wire.SESSION_LIMIT:
                raise Unavailable(str(error)) from None
            raise

    def _handshake(self, link: Link, version: int) -> Steps[None]:
        config = self.config
        steps = [(b"H", (version,), config.label), (b"U", (), config.secret), (b"P", (), b"")]
        if not config.secret:
            batches = [steps[::2]]
        elif version == 2 and (config.cluster_name or not self.record.endpoint):
            batches = [steps[:1], steps[1:]]  # the secret is held back until the identity has been checked
        else:
            batches = [steps]
        silent = self.sessions.leader()  # an older follower holds a probe with its epoch until it knows another leader
        probe = wire.PROBE_OWNER | (silent.term.epoch & 0xFFFF if silent and silent.suspect() else 0)
        reserved = {b"H": wire.STANDBY_OWNER, b"P": probe} if version == 2 else {}
        for batch in batches:
            owners = [reserved.get(op) or new_owner() for op, _, _ in batch]
            requests = [link.expect(op[0], owner, self.scheduler.now()) for (op, _, _), owner in zip(batch, owners)]
            frames = [wire.encode(op, *head, r.owner, text=text) for (op, head, text), r in zip(batch, requests)]
            link.network.write(link, b"".join(frames), False)
            for request in requests:
                reply = yield from self._reply(request)
                if reply.op in "HI" and (reply.op == "I") != (version == 2):
                    raise Unavailable(f"reply {reply.op} does not answer a hello of version {version}")
                if reply.op == "I":
                    link.peer = Identity(reply.text, reply.fields[0] << 64 | reply.fields[1], reply.fields[2])
                    self._check(link.peer)
        if link.moved is None and version == 2 and not link.peer.id:
            raise Unavailable("the node has just joined a cluster")

    def _reply(self, request: Request) -> Steps[wire.Reply]:
        timeout = self.config.connect_timeout
        until = self.scheduler.now() + timeout
        while request.reply is None:
            if request.link.error or self.scheduler.polled_at >= until:
                raise request.link.error or Unavailable(f"no reply within {timeout:g} s")
            yield until
        if request.reply.op == "E":
            raise refusal(request.reply)
        return request.reply
