"""One attempt to connect to a node: identity, secret and probe (PROTOCOL.md, sections 15 and 20)."""

import math

from ..errors import Error, Refused, Unavailable, Unsupported, WrongCluster
from . import wire
from .address_table import Record
from .discovery import IP
from .options import Config
from .scheduler import Steps
from .session import Identity, Request, Session, new_owner, refusal
from .sessions import Sessions


def _too_old() -> Unsupported:
    """Return the error of the rule old-node. A closed connection is no sign of such a node: a full one does that."""
    return Unsupported("the node is too old for this client; upgrade it to release 0.20 or later",
                       wire.CODE_UNSUPPORTED)


class Handshake:
    def __init__(self, config: Config, sessions: Sessions, record: Record, ip: IP) -> None:
        self.config = config
        self.sessions = sessions
        self.scheduler = sessions.scheduler
        self.record = record
        self.ip = ip

    def _expectation(self) -> Identity | None:
        """Return what the node must present, or None if any identity will do."""
        if self.record.endpoint:  # the connector compares its ID with those of the other endpoints
            return None

        referrer = self.record.referral.cluster
        if referrer and referrer.id:
            return referrer
        accepted = self.sessions.cluster
        return accepted if accepted.id else referrer

    def _check(self, peer: Identity) -> None:
        """Raise unless the node may present this identity."""
        expected = self._expectation()
        if expected:
            _check_redirect(expected, peer)

        name = self.config.cluster_name
        if name and peer.name != name:
            raise WrongCluster(f"the node belongs to {peer}, not to cluster {name!r}; check the endpoints")

    def run(self) -> Steps[Session]:
        """Return a session whose probe was answered."""
        session = self.sessions.dial(self.record.target, self.ip)
        try:
            while not session.connected:
                if session.error:
                    raise session.error
                yield math.inf
            yield from self._handshake(session)
            return session
        except Error as error:
            session.close(error)
            code = error.code if isinstance(error, Refused) else None
            if code == wire.CODE_BAD_VERSION:
                raise _too_old() from None
            if code == wire.CODE_SESSION_LIMIT:  # unlike other refusals, this one may pass
                raise Unavailable(str(error)) from None
            raise

    def _handshake(self, session: Session) -> Steps[None]:
        secret = self.config.secret
        probe_owner = self._probe_owner()
        frames = {wire.STANDBY_OWNER: wire.encode_hello(wire.STANDBY_OWNER, self.config.label)}

        if secret:
            identity_matters = bool(self.config.cluster_name) or not self.record.endpoint
            node_may_expect_tls = not self.config.encrypted
            if identity_matters or node_may_expect_tls:  # the rule withhold-secret
                yield from self._exchange(session, frames)
                frames = {}
            secret_owner = new_owner()
            frames[secret_owner] = wire.encode_secret(secret_owner, secret)

        frames[probe_owner] = wire.encode_ping(probe_owner)
        yield from self._exchange(session, frames)
        if session.leads and not session.peer.id:  # the next connection learns the ID
            raise Unavailable("the node has just joined a cluster")

    def _probe_owner(self) -> int:
        """Name a silent leader's epoch. Without a subscription, a follower answers once it knows another leader."""
        leader = self.sessions.leader()
        silent_epoch = leader.term.epoch if leader and leader.suspected() else 0
        return wire.probe_owner(silent_epoch)

    def _exchange(self, session: Session, frames: dict[int, bytes]) -> Steps[None]:
        """Send the frames, which are given by owner, in one write, and check their replies."""
        requests = [session.expect(owner, frame) for owner, frame in frames.items()]
        session.network.write(session, b"".join(frames.values()), False)

        for request in requests:
            reply = yield from self._await_reply(request)
            if isinstance(reply, wire.Pong):  # the leader has not said in which term it leads
                raise _too_old()
            if isinstance(reply, wire.Welcome):
                session.peer = Identity(reply.cluster_name, int.from_bytes(reply.cluster_id))
                self._check(session.peer)
                if reply.revision < wire.MIN_REVISION:
                    raise _too_old()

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


def _check_redirect(expected: Identity, peer: Identity) -> None:
    """Raise unless the node belongs to the cluster that has referred to it. This is the rule redirect-identity."""
    if expected.id and not peer.id and peer.name == expected.name:
        raise Unavailable("the node has not joined a cluster yet")

    # A node that redirects before it has joined a cluster has no ID, so its target is compared by name.
    same_cluster = peer.id == expected.id if expected.id else peer.name == expected.name
    if not same_cluster:
        raise WrongCluster(f"the node belongs to {peer}, but a node of {expected} redirected there; "
                           "check --advertise-client-addr on each node")
