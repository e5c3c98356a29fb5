"""One attempt to connect to a node: protocol version, identity and secret (PROTOCOL.md, sections 15, 19, 20)."""

import math

from ..errors import Error, Refused, Unavailable, Unsupported, WrongCluster
from . import wire
from .address_table import Record
from .discovery import IP
from .options import Config
from .scheduler import Steps
from .session import Identity, Request, Session, new_owner, refusal
from .sessions import Sessions

FALLBACK_MEMORY = 30.0  # for which a node that has only version 1 is polled without asking for version 2


class _OnlyVersion1(Unavailable):
    """The node rejected a version 2 hello."""


class Handshake:
    def __init__(self, config: Config, sessions: Sessions, record: Record, ip: IP) -> None:
        self.config = config
        self.sessions = sessions
        self.scheduler = sessions.scheduler
        self.record = record
        self.ip = ip

    def _expectation(self) -> Identity:
        """Return what the node must present. An empty identity allows any."""
        if self.record.endpoint:  # the connector compares its ID with those of the other endpoints
            return Identity()

        referrer = self.record.referral.cluster
        accepted = self.sessions.cluster
        if accepted.id and not referrer.id:
            return accepted
        return referrer

    def _check(self, peer: Identity) -> None:
        """Raise unless a node with version 2 may present this identity."""
        expected = self._expectation()
        if expected.id and not peer.id and peer.name == expected.name:
            raise Unavailable("the node has not joined a cluster yet")

        # A node that redirects before it has joined a cluster has no ID, so its target is compared by name.
        other_id = expected.id != 0 and peer.id != expected.id
        other_name = expected.version2 and expected.id == 0 and peer.name != expected.name
        if other_id or other_name:
            raise WrongCluster(f"the node belongs to {peer}, but a node of {expected} redirected there; "
                               "check --advertise-client-addr on each node")

        name = self.config.cluster_name
        if name and peer.name != name:
            raise WrongCluster(f"the node belongs to {peer}, not to cluster {name!r}; check the endpoints")

    def _check_version1(self) -> None:
        """Raise unless the node may present no identity at all."""
        if self.record.referral.allow_v1:
            return

        name = self.config.cluster_name
        if name:
            raise Unsupported(f"the node has only protocol version 1, so it cannot confirm that it belongs to "
                              f"cluster {name!r}; upgrade it, or connect without a cluster name", wire.CODE_UNSUPPORTED)

        expected = self._expectation()
        if expected.version2:
            raise WrongCluster(f"the node has only protocol version 1, so it is not a member of {expected}")

    def run(self) -> Steps[Session]:
        """Return a session whose ping was answered, in the highest version that the node has."""
        record = self.record
        if self.scheduler.now() < record.v1_until:
            # A remembered fallback is only for polling: any news is confirmed by asking for version 2 again.
            until = record.v1_until
            record.v1_until = -math.inf  # a failure ends the memory too
            session = yield from self._attempt(version=1)
            has_news = session.leads or session.leader_address not in ("", record.named)
            if not has_news:
                record.v1_until = until
                return session
            session.close(Unavailable("asking for version 2 again"))

        try:
            return (yield from self._attempt(version=2))
        except _OnlyVersion1:
            session = yield from self._attempt(version=1)
            record.v1_until = self.scheduler.now() + FALLBACK_MEMORY
            return session

    def _attempt(self, version: int) -> Steps[Session]:
        if version == 1:
            self._check_version1()

        session = self.sessions.dial(self.record.target, self.ip)
        try:
            while not session.connected:
                if session.error:
                    raise session.error
                yield math.inf
            yield from self._handshake(session, version)
            return session
        except Error as error:
            session.close(error)
            code = error.code if isinstance(error, Refused) else None
            if code == wire.CODE_BAD_VERSION and version == 2:
                raise _OnlyVersion1 from None
            if code == wire.CODE_SESSION_LIMIT:  # unlike other refusals, this one may pass
                raise Unavailable(str(error)) from None
            raise

    def _handshake(self, session: Session, version: int) -> Steps[None]:
        secret = self.config.secret
        hello_owner = wire.STANDBY_OWNER if version == 2 else new_owner()
        ping_owner = self._probe_owner() if version == 2 else new_owner()
        frames = {hello_owner: wire.encode_hello(hello_owner, self.config.label, version)}

        if secret:
            identity_matters = bool(self.config.cluster_name) or not self.record.endpoint
            node_may_expect_tls = not self.config.encrypted
            if (version == 2 and identity_matters) or node_may_expect_tls:  # the rule withhold-secret
                yield from self._exchange(session, version, frames)
                frames = {}
            secret_owner = new_owner()
            frames[secret_owner] = wire.encode_secret(secret_owner, secret)

        frames[ping_owner] = wire.encode_ping(ping_owner)
        yield from self._exchange(session, version, frames)
        if session.leads and version == 2 and not session.peer.id:  # the next connection learns the ID
            raise Unavailable("the node has just joined a cluster")

    def _probe_owner(self) -> int:
        """Name a silent leader's epoch. An older follower holds such a probe until it knows another leader."""
        leader = self.sessions.leader()
        silent_epoch = leader.term.epoch if leader and leader.suspected() else 0
        return wire.probe_owner(silent_epoch)

    def _exchange(self, session: Session, version: int, frames: dict[int, bytes]) -> Steps[None]:
        """Send the frames, which are given by owner, in one write, and check their replies."""
        requests = [session.expect(owner, frame) for owner, frame in frames.items()]
        session.network.write(session, b"".join(frames.values()), False)

        other_version = wire.HelloOK if version == 2 else wire.Welcome
        for request in requests:
            reply = yield from self._await_reply(request)
            if isinstance(reply, other_version):
                raise Unavailable(f"reply {reply.op} does not answer a hello of version {version}")
            if isinstance(reply, wire.Welcome):
                session.peer = Identity(reply.cluster_name, int.from_bytes(reply.cluster_id), reply.oldest)
                self._check(session.peer)

    def _await_reply(self, request: Request) -> Steps[wire.Reply]:
        timeout = self.config.connect_timeout
        until = self.scheduler.now() + timeout
        while request.reply is None:
            if request.session.error:
                raise request.session.error
            if self.scheduler.polled_at >= until:
                raise Unavailable(f"no reply within {timeout:g} s")
            yield until

        if isinstance(request.reply, wire.Refused):
            raise refusal(request.reply)
        return request.reply
