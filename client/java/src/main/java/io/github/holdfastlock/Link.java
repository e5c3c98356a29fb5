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

/** One session and its unanswered requests. */
final class Link {
    private static final long MIN_PATIENCE = 100 * MILLI;
    /** For the pong of a leader that is too old to identify itself, because its followers would have to be polled. */
    private static final long POLLING_PATIENCE = 750 * MILLI;
    /** Room for an incomplete reply and a TLS record. */
    private static final int READ_BUFFER = 40 << 10;

    final Target target;
    final Endpoint address;
    final Map<Long, Request> pending = new HashMap<>();
    /** Is woken when the state of the link changes. */
    Task watcher;
    Identity peer = Identity.NONE;
    byte[] secret;
    Term term = Term.NONE;
    /** Whether the node keeps the session open as a follower, and announces leaders. */
    boolean subscribed;
    /** Whether it is a session with the leader, as opposed to a standby session. */
    boolean promoted;
    /** Whether it has answered a call since its promotion. */
    boolean served;
    long spread;
    /** The latest list of voters, or null. It may arrive before the session is accepted. */
    String members;
    long heardAt;
    long busySince;
    /** When the ping was sent since which nothing has arrived. */
    long pingedAt = NEVER;
    /** Whether the system accepts no more bytes. */
    boolean congested;
    /** Whether it takes no new requests, and closes after the last reply. */
    boolean retired;
    /** The leader's address or "", or null if this node leads. */
    String moved;
    /** The cause of busy replies, from the latest notice. */
    private String busyCause = "the key's queue or the server is full";
    /** Why it was closed. */
    HoldfastException error;

    private final Engine engine;
    private final Transport transport = new Transport();
    /** Is set by the worker that connects. */
    private volatile Config.Tls tls = Config.Tls.NONE;
    private boolean hasReplied;
    /** Whether nothing has arrived since the latest request. */
    private boolean unheard;
    private SelectionKey key;
    private ByteBuffer in;
    private ByteBuffer out = ByteBuffer.allocate(2048);
    private long flushBy = NEVER;
    long roundTrip;

    final class Request {
        final Op op;
        final long owner;
        final long sentAt = Clock.now();
        final Term sentTo = term;
        Reply reply;
        private final boolean patient;
        private final Task task;

        private Request(Frame frame, Task task, boolean patient) {
            op = frame.op;
            owner = frame.owner;
            this.task = task;
            this.patient = patient;
        }

        Link link() {
            return Link.this;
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

    Link(Engine engine, Target target, Task watcher) {
        this.engine = engine;
        this.target = target;
        address = target.name();
        this.watcher = watcher;
        engine.links.add(this);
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
            transport.open(address, ip, tls.context(), (int) Clock.ceil(config.connectTimeout(), MILLI));
            engine.loop.submit(() -> opened(currentSecret));
        } catch (IOException | RuntimeException | LinkageError e) {
            engine.loop.submit(() -> failed(e));
        }
    }

    private void opened(byte[] currentSecret) {
        if (error == null) {
            try {
                secret = currentSecret;
                in = ByteBuffer.allocate(READ_BUFFER);
                key = transport.register(engine.loop.selector, this);
                watcher.wake();
            } catch (IOException e) {
                failed(e);
            }
        }
    }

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

    /** Reports whether the node has been heard since the latest request, and all of them can wait. */
    boolean onlyWaits() {
        return !unheard && pending.values().stream()
                .allMatch(request -> request.patient || request.op.waitsForKey());
    }

    void requireVersion2(String feature) {
        if (!peer.version2()) {
            throw new UnsupportedException(
                    feature + " needs protocol version 2, which " + address + " lacks; upgrade the cluster");
        }
    }

    /** Sends a request, and wakes the task when it is answered or the link is closed. */
    Request send(Task task, Frame frame) {
        return send(task, frame, false);
    }

    /** A request that tolerates a delay does not bring the next ping forward, because no caller is in a hurry. */
    Request send(Task task, Frame frame, boolean patient) {
        var request = new Request(frame, task, patient);

        // Further requests must not restart the silence, or a steady flow of them would put the ping off for ever.
        boolean firstPromptRequest = !unheard && !patient;
        if (firstPromptRequest || pending.isEmpty()) {
            unheard = !patient;
            busySince = request.sentAt;
        }

        pending.put(frame.owner, request);
        write(frame.bytes);
        return request;
    }

    /** Closes the link if what has been buffered so far is still stuck at the given time (no-late-send). */
    void flushBy(long time) {
        flushBy = Math.min(flushBy, time);
    }

    void ping() {
        if (pingedAt == NEVER) {
            boolean probe = subscribed && !promoted; // a pong would not give the epoch
            long owner = probe ? Wire.PROBE_OWNER : engine.requestOwner();
            if (!pending.containsKey(owner)) {
                send(watcher, Frame.ping(owner));
            }
            pingedAt = Clock.now();
            watcher.wake();
        }
    }

    /** Returns when the unanswered ping makes the node suspect (slow-leader). */
    long overdueAt() {
        return pingedAt + (term.known() ? Math.min(MIN_PATIENCE + 2 * roundTrip, SECOND) : POLLING_PATIENCE);
    }

    boolean suspect() {
        return watcher.timedOut(overdueAt());
    }

    void retire() {
        retired = true;
        watcher.wake();
    }

    private void write(ByteBuffer frame) {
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
            flushBy = complete ? NEVER : flushBy;
            if (congested == complete) {
                congested = !complete;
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
            for (boolean more = true; more && error == null; in.compact()) {
                more = transport.read(in);
                in.flip();
                if (Wire.isHttp(in)) {
                    // Once a leader has been reached, this may be a proxy's report of an outage.
                    close(new UnavailableException("this port speaks HTTP; use the client port, by default "
                            + Endpoint.DEFAULT_PORT, !engine.sessions.reached()));
                }
                for (Reply reply = Wire.decode(in); reply != null && error == null; reply = Wire.decode(in)) {
                    dispatch(reply);
                }
            }
        } catch (IOException e) {
            failed(e);
        }
    }

    private void dispatch(Reply reply) throws Wire.InvalidReply {
        heardAt = Clock.now();
        hasReplied = true;
        unheard = false;
        if (pingedAt != NEVER || retired) {
            pingedAt = NEVER;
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
            roundTrip = Math.max(heardAt - request.sentAt, roundTrip / 2);
        } else if (reply instanceof Reply.Moved redirect && moved == null) {
            moved = redirect.leader();
            if (!subscribed) { // it cannot become a standby session
                retired = true;
            }
            engine.sessions.viewed(this, reply);
        }
    }

    private void receiveView(Reply.View view) {
        long ledIn = view.isLeader() ? view.epoch() : term.epoch();
        subscribed = true;
        term = new Term(ledIn, view.node());
        spread = view.spreadMillis() * MILLI;
        peer = new Identity(peer.name(), peer.id(), view.oldest());
        moved = view.isLeader() ? null : view.address();

        engine.sessions.viewed(this, view);
    }

    private void failed(Throwable cause) {
        // In TLS 1.3 a node refuses a certificate after the client's handshake, and a reset can overtake its alert.
        boolean blamesFiles = secured() && !hasReplied && !tls.problems().isEmpty();
        String files = blamesFiles ? "; " + String.join("; ", tls.problems()) : "";

        if (cause instanceof SSLException) {
            close(new UnavailableException("TLS failed: " + cause.getMessage()
                    + "; check that the port uses TLS, the CA, the host name and the client certificate" + files,
                    cause instanceof SSLHandshakeException || !engine.sessions.reached()));
        } else {
            close(new UnavailableException(Objects.toString(cause.getMessage(), cause.toString()) + files));
        }
    }

    void close(HoldfastException reason) {
        if (engine.links.contains(this)) {
            error = error == null ? reason : error;
            boolean broken = !retired;
            retire();
            if (key != null) {
                key.cancel();
            }
            transport.close(!pending.isEmpty());
            pending.values().forEach(request -> request.task.wake());
            pending.clear();
            engine.sessions.closed(this, broken);
            engine.links.remove(this);
        }
    }
}
