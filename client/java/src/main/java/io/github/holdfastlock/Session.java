package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLHandshakeException;

/** One connection to a node, from its handshake on, and its unanswered requests. */
final class Session {
    // A ping is overdue after the minimum plus two round trips, and after the maximum at the latest.
    private static final long MIN_PING_TIMEOUT = 100 * MILLI;
    private static final long MAX_PING_TIMEOUT = SECOND;
    /**
     * Applies instead to a standby session whose node has not led. No call waits for its replies, and an overdue probe
     * causes a new handshake, which would slow down a follower that is busy with an election.
     */
    private static final long FOLLOWER_PING_TIMEOUT = 750 * MILLI;
    /** Room for an incomplete reply and a TLS record. */
    private static final int READ_BUFFER = 40 << 10;

    private final Engine engine;
    final Target target;
    final Endpoint address;
    /** The unanswered requests, by owner. */
    final Map<Long, Request> pending = new HashMap<>();
    /** Is woken when the state changes. It is the dialer at first, and then the health check. */
    Task watcher;

    // What the node has said.
    Identity peer = Identity.NONE;
    Term term = Term.NONE;
    /** Whether the node keeps the session open as a follower, and announces leaders. */
    boolean subscribed;
    /** The leader's address or "", or null if this node leads. */
    String moved;
    /** See {@link Finder#spread}. */
    long spread;
    /** The latest list of voters, or null. It may arrive before the session is accepted. */
    String members;
    /** The cause of busy replies, from the latest notice. */
    private String busyCause = "the key's queue or the server is full";

    // How the client uses it.
    /** Whether it is a session with the leader, as opposed to a standby session. */
    boolean promoted;
    /** Whether it has answered a call since its promotion. */
    boolean served;
    /** Whether it takes no new requests, and closes after the last reply. */
    boolean draining;
    /** Why it was closed, or null. */
    HoldfastException error;

    // For the health check.
    /** When the latest reply arrived. */
    long lastRead;
    /** When the first request was sent that a reply is due for. */
    long busySince;
    /** When the ping was sent since which nothing has arrived, or NEVER. */
    long pingAt = NEVER;
    /** When a request became overdue since which nothing has arrived, or NEVER. */
    private long requestOverdueAt = NEVER;
    long roundTrip;
    /** Whether nothing has arrived since a request that tolerates no delay. */
    private boolean expectsReply;

    // The connection.
    private final Transport transport = new Transport();
    /** Is set by the worker that connects. */
    private volatile Config.Tls tls = Config.Tls.NONE;
    /** As it was read for this connection, or null. */
    byte[] secret;
    /** Whether the system accepts no more bytes. */
    boolean congested;
    private boolean hasReplied;
    private SelectionKey key;
    private ByteBuffer in;
    private ByteBuffer out = ByteBuffer.allocate(2048);
    private long flushBy = NEVER;

    /** A request that may have been sent, and its reply once that has arrived. */
    final class Request {
        final Op op;
        final long owner;
        final long sentAt = Clock.now();
        final Term sentTo = term;
        Reply reply;
        private final boolean toleratesDelay;
        private final Task task;

        private Request(Frame frame, Task task, boolean toleratesDelay) {
            op = frame.op;
            owner = frame.owner;
            this.task = task;
            this.toleratesDelay = toleratesDelay;
        }

        Session session() {
            return Session.this;
        }

        boolean waiting() {
            return reply == null && error == null;
        }

        /** Reports whether the node has named another leader or none, and so has not executed the request. */
        boolean redirected() {
            return reply instanceof Reply.Moved;
        }

        /** Asks the node to end the request's wait. The reply still follows. */
        void cancel() {
            write(Frame.cancel(owner).bytes);
        }

        /** Stops waiting for the reply. */
        void forget() {
            pending.remove(owner);
            watcher.wake();
        }
    }

    Session(Engine engine, Target target, Task watcher) {
        this.engine = engine;
        this.target = target;
        address = target.name();
        this.watcher = watcher;
        engine.connections.add(this);
    }

    /** Starts to connect. TLS verifies the target's name, wherever the IP came from. */
    void connect(InetSocketAddress ip) {
        engine.workers.execute(() -> {
            try {
                open(ip);
            } catch (Error e) {
                engine.loop.fault = e;
            }
        });
    }

    private void open(InetSocketAddress ip) {
        try {
            Config config = engine.config;
            byte[] currentSecret = config.secret().get();
            tls = config.tls().get();
            int timeoutMillis = (int) Math.ceilDiv(config.connectTimeout(), MILLI);

            transport.open(address, ip, tls.context(), timeoutMillis);
            engine.loop.submit(() -> opened(currentSecret));
        } catch (IOException | RuntimeException | LinkageError e) {
            engine.loop.submit(() -> failed(e));
        }
    }

    private void opened(byte[] currentSecret) {
        if (error != null) { // it was closed while the worker connected
            return;
        }

        try {
            secret = currentSecret;
            in = ByteBuffer.allocate(READ_BUFFER);
            key = transport.register(engine.loop.selector, this);
            watcher.wake();
        } catch (IOException e) {
            failed(e);
        }
    }

    /** Reports whether the node leads, according to its replies so far. */
    boolean leads() {
        return moved == null;
    }

    /** Reports whether requests can be written, which is after any TLS handshake. */
    boolean connected() {
        return key != null;
    }

    boolean secured() {
        return transport.secured();
    }

    /** Reports whether the TCP connection was established. */
    boolean accepted() {
        return transport.accepted;
    }

    /** Reports whether a request other than a health check is unanswered. */
    boolean hasCalls() {
        return hasCallsSince(PAST);
    }

    boolean hasCallsSince(long time) {
        for (Request request : pending.values()) {
            if (request.task != watcher && request.sentAt > time) {
                return true;
            }
        }
        return false;
    }

    /** Reports whether no prompt reply is expected, because every request waits for a key or tolerates a delay. */
    boolean onlyWaiting() {
        return !expectsReply && pending.values().stream()
                .allMatch(request -> request.toleratesDelay || request.op.waitsForKey());
    }

    /** Sends a request, and wakes the task when it is answered or the session is closed. */
    Request send(Task task, Frame frame) {
        return send(task, frame, false);
    }

    /** A request that tolerates a delay does not bring the next ping forward, because no caller is in a hurry. */
    Request send(Task task, Frame frame, boolean toleratesDelay) {
        var request = new Request(frame, task, toleratesDelay);

        // Further requests must not restart the silence, or a steady flow of them would put the ping off for ever.
        boolean firstPromptRequest = !expectsReply && !toleratesDelay;
        if (firstPromptRequest || pending.isEmpty()) {
            expectsReply = !toleratesDelay;
            busySince = request.sentAt;
        }

        pending.put(frame.owner, request);
        write(frame.bytes);
        return request;
    }

    /** Closes the session if what has been buffered so far is still stuck at the given time (no-late-send). */
    void flushBy(long time) {
        flushBy = Math.min(flushBy, time);
    }

    /** Reports whether nothing has arrived since the latest ping. */
    boolean pingUnanswered() {
        return pingAt != NEVER;
    }

    void ping() {
        if (pingUnanswered()) {
            return;
        }

        boolean probe = subscribed && !promoted; // a pong would not give the epoch
        long owner = probe ? Wire.PROBE_OWNER : engine.requestOwner();
        if (!pending.containsKey(owner)) { // probes share their owner, so only one can be pending
            send(watcher, Frame.ping(owner));
        }

        pingAt = Clock.now();
        watcher.wake();
    }

    /** Returns when the unanswered ping is overdue (slow-leader). */
    long overdueAt() {
        return pingAt + pingTimeout();
    }

    private long pingTimeout() {
        if (!term.hasLed()) {
            return FOLLOWER_PING_TIMEOUT;
        }
        return Math.min(MIN_PING_TIMEOUT + 2 * roundTrip, MAX_PING_TIMEOUT);
    }

    /** Notes that a request is overdue. The session stays open, because it may be the only one that works. */
    void suspect() {
        ping();
        requestOverdueAt = Math.min(requestOverdueAt, engine.loop.polledAt());
        watcher.wake();
    }

    long suspectedAt() {
        return Math.min(requestOverdueAt, overdueAt());
    }

    /** Reports whether a ping or a request is overdue. New calls then avoid the session until the node responds. */
    boolean suspected() {
        return watcher.timedOut(suspectedAt());
    }

    /** Keeps new calls away, and has the session closed after its last reply. */
    void drain() {
        draining = true;
        watcher.wake();
    }

    private void write(ByteBuffer frame) {
        // With bytes in the buffer, a flush is already due or waits for room.
        if (out.position() == 0) {
            engine.loop.flushLater(this);
        }

        if (out.remaining() < frame.remaining()) {
            out = ByteBuffer.allocate(2 * out.capacity()).put(out.flip());
        }
        out.put(frame);
    }

    void flush() {
        if (congested && Clock.now() >= flushBy) {
            close(new UnavailableException(address + " does not read its requests"));
        }
        if (error != null) {
            return;
        }

        try {
            boolean complete = transport.write(out.flip());
            out.compact();
            if (complete) {
                flushBy = NEVER;
            }

            // Ask the selector about room to write only while bytes are waiting, or it would never sleep.
            boolean wasCongested = congested;
            congested = !complete;
            if (congested != wasCongested) {
                key.interestOps(SelectionKey.OP_READ | (congested ? SelectionKey.OP_WRITE : 0));
                watcher.wake();
            }
        } catch (IOException e) {
            read(); // the replies before the failure are still definitive
            failed(e);
        }
    }

    void selected() {
        read();
        if (congested) {
            flush();
        }
    }

    private void read() {
        try {
            boolean more = true;
            while (more && error == null) {
                more = transport.read(in);
                in.flip();
                receive();
                in.compact();
            }
        } catch (IOException e) {
            failed(e);
        }
    }

    /** Dispatches the complete replies in the buffer. */
    private void receive() throws Wire.InvalidReply {
        if (Wire.isHttp(in)) {
            // Once a leader has been reached, this may be a proxy's report of an outage.
            boolean permanent = !engine.sessions.reached();
            close(new UnavailableException(
                    "this port speaks HTTP; use the client port, by default " + Endpoint.DEFAULT_PORT, permanent));
        }

        Reply reply = Wire.decode(in);
        while (reply != null && error == null) {
            dispatch(reply);
            reply = Wire.decode(in);
        }
    }

    private void dispatch(Reply reply) throws Wire.InvalidReply {
        // Any reply shows that the node is alive, as a pong would.
        lastRead = Clock.now();
        hasReplied = true;
        expectsReply = false;
        if (pingUnanswered() || draining) {
            pingAt = NEVER;
            requestOverdueAt = NEVER;
            watcher.wake();
        }

        Request request = pending.get(reply.owner());
        if (request == null) {
            receiveUnasked(reply);
        } else {
            answer(request, reply);
            updateFrom(request, reply);
        }
    }

    /** Handles what the node sends on its own. Any other reply with an unknown owner is ignored (correlation). */
    private void receiveUnasked(Reply reply) {
        if (reply instanceof Reply.Refused refused) {
            if (refused.owner() == Wire.NO_OWNER) {
                close(refused.toException());
            } else if (refused.owner() == Wire.STANDBY_OWNER) {
                busyCause = refused.reason();
            }
        } else if (reply instanceof Reply.View view) {
            if (view.owner() == Wire.MEMBERS_OWNER) {
                members = view.address();
                engine.sessions.reportMembers(this);
            } else if (subscribed) {
                receiveView(view);
            }
        }
    }

    private void answer(Request request, Reply reply) throws Wire.InvalidReply {
        if (!request.op.isAnsweredBy(reply)) {
            throw new Wire.InvalidReply(reply.op() + " does not answer " + request.op.letter);
        }

        request.reply = reply instanceof Reply.Busy ? new Reply.Busy(reply.op(), reply.owner(), busyCause) : reply;
        pending.remove(reply.owner());
        request.task.wake();
    }

    /** Records what the reply to a request reveals about the node. */
    private void updateFrom(Request request, Reply reply) {
        boolean servesCall = promoted && request.op != Op.PING && !request.redirected();
        if (servesCall && !served) {
            engine.connector.finder.served();
            served = true;
        }

        if (reply instanceof Reply.Leader leader) {
            term = leader.term();
        } else if (reply instanceof Reply.View view) {
            receiveView(view);
        } else if (request.op == Op.HELLO || reply instanceof Reply.Pong) {
            // The estimate falls by at most half, so that one quick reply does not make a slow node's next overdue.
            roundTrip = Math.max(lastRead - request.sentAt, roundTrip / 2);
        } else if (reply instanceof Reply.Moved redirect && leads()) {
            moved = redirect.leader();
            if (!subscribed) { // it cannot become a standby session
                draining = true;
            }
            engine.sessions.receiveLeadership(this, reply);
        }
    }

    private void receiveView(Reply.View view) {
        long ledIn = view.isLeader() ? view.epoch() : term.epoch();
        subscribed = true;
        term = new Term(ledIn, view.node());
        spread = view.spreadMillis() * MILLI;
        moved = view.isLeader() ? null : view.address();

        engine.sessions.receiveLeadership(this, view);
    }

    private void failed(Throwable cause) {
        // In TLS 1.3 a node refuses a certificate after the client's handshake, and a reset can overtake its alert.
        boolean blamesFiles = secured() && !hasReplied && !tls.problems().isEmpty();
        String files = blamesFiles ? "; " + String.join("; ", tls.problems()) : "";

        if (cause instanceof SSLException) {
            boolean permanent = cause instanceof SSLHandshakeException || !engine.sessions.reached();
            String remedy = "check that the port uses TLS, the CA, the host name and the client certificate";
            close(new UnavailableException("TLS failed: " + cause.getMessage() + "; " + remedy + files, permanent));
        } else {
            close(new UnavailableException(Objects.toString(cause.getMessage(), cause.toString()) + files));
        }
    }

    void close(HoldfastException reason) {
        if (!engine.connections.contains(this)) {
            return;
        }

        if (error == null) {
            error = reason;
        }
        boolean broken = !draining;
        drain();

        if (key != null) {
            key.cancel();
        }
        boolean reset = !pending.isEmpty(); // an abandoned request must not arrive later
        transport.close(reset);

        pending.values().forEach(request -> request.task.wake());
        pending.clear();
        engine.sessions.closed(this, broken);
        engine.connections.remove(this); // last, so that a close that a shortage interrupts is repeated
    }
}
