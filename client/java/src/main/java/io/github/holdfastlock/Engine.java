package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.SECOND;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;

/** The state that all tasks of a client share: the sessions, the tasks that wait for one, and the locks. */
final class Engine {
    static final long TRANSPORT_TIMEOUT = 5 * SECOND;
    static final long CLOSE_TIMEOUT = 2 * SECOND;
    /** After this silence an acquire waits for a pong, because on a dead connection it would become indeterminate. */
    private static final long PING_FIRST_AFTER = SECOND;
    /** Well below the number of unanswered requests at which the server stops reading a session. */
    private static final int MAX_PENDING = 8192;

    final Config config;
    final Workers workers = new Workers();
    final Loop loop = new Loop(this);
    final Sessions sessions = new Sessions(this);
    final Connector connector;
    final Events events;
    final Releases releases = new Releases(this);
    final Owners owners = new Owners();
    final NextTickWarning nextTickWarning = new NextTickWarning();
    final Set<Job<?>> jobs = new LinkedHashSet<>();
    final Set<Hold> holds = new HashSet<>();
    /** Every connection that has not been closed, including those in their handshake. */
    final Set<Session> connections = new HashSet<>();
    /** Counts the clusters that were replaced under another name. A token is valid only in its generation. */
    int generation;

    private final Set<Job<?>> waiters = new LinkedHashSet<>();
    private long requests;
    private volatile boolean closing;
    private boolean closed;

    Engine(Config config) {
        this.config = config;
        events = new Events(config.hooks(), workers);
        connector = new Connector(this);
    }

    /** Returns an owner for a request other than an acquire, whose owner has to be random. */
    long requestOwner() {
        requests++;
        return requests;
    }

    boolean closing() {
        return closing;
    }

    boolean closed() {
        return closed;
    }

    HoldfastException interruption() {
        return closing ? new ClientClosedException("the client is closed") : new HoldfastException("cancelled");
    }

    /**
     * Reports whether a search has to run: the leader is suspected, or there is none and calls are waiting, or the
     * search outlasts its calls.
     */
    boolean needsLeader() {
        if (closed) {
            return false;
        }

        Session leader = sessions.leader();
        if (leader != null) {
            return leader.suspected();
        }
        if (!waiters.isEmpty() || connector.outlastsCalls()) {
            return true;
        }
        return sessions.open.stream().anyMatch(each -> each.suspected() && each.hasCalls());
    }

    /**
     * Returns a session with the leader, or null after arranging to wake the job when there may be one.
     *
     * @param until when to throw instead
     * @param pingFirst whether a session that has been silent must first answer a ping
     * @param prompt whether a caller or a lease depends on a quick reply
     */
    Session session(Job<?> job, long until, boolean pingFirst, boolean prompt) {
        long now = Clock.now();
        if (now >= until) {
            throw connector.diagnosis.whyNoLeader();
        }

        Session current = sessions.leader();
        if (current != null && current.pending.size() >= MAX_PENDING) {
            current.drain(); // otherwise a release could be stuck behind the acquires that wait for it
        } else if (current != null && !current.congested && !current.suspected()) {
            boolean needsPong = pingFirst && now - current.lastRead >= PING_FIRST_AFTER;
            if (!needsPong) {
                stopWaiting(job);
                return current;
            }
            current.ping();
        }

        waiters.add(job);
        if (needsLeader()) {
            connector.beginSearch(prompt, until);
        }
        job.sleepUntil(until);
        return null;
    }

    void stopWaiting(Job<?> job) {
        waiters.remove(job);
    }

    void wakeWaiters() {
        waiters.forEach(Task::wake);
    }

    void failWaiters() {
        List.copyOf(waiters).forEach(job -> job.fail(connector.diagnosis.whyNoLeader()));
    }

    /** Closes every session after an error that may have interrupted its I/O. The tasks go on as after a failover. */
    void recover(Throwable cause) {
        for (Session session : List.copyOf(connections)) {
            session.close(new UnavailableException("the client was interrupted by " + cause));
        }

        connector.recovered();
        jobs.forEach(Job::recovered);
        workers.execute(() -> Workers.logNow(Level.WARNING, "the client reconnects after " + cause, cause));
    }

    /** Under the same name the cluster may have been recovered with its grants, and the next renewal tells. */
    void replaceCluster(Session newLeader, String reason, boolean renamed) {
        workers.log(Level.WARNING, reason);
        connector.clusterReplaced(newLeader.peer);

        if (renamed) {
            generation++;
            List.copyOf(holds).forEach(hold -> hold.lose(reason));
        }

        for (Session session : List.copyOf(connections)) {
            if (session != newLeader) {
                session.close(new UnavailableException(reason));
            }
        }
    }

    /** Ends all calls and locks, and stops the loop once the clean-up is over (close). */
    void close() {
        if (!closing) {
            releases.wake(); // first, so that Closing finds its calls
            new Closing(List.copyOf(holds)).wake();
            closing = true;
        }
        endCalls();
    }

    /** Waits for the work that runs under a lock, for as long as its grant may last, and then briefly for the jobs. */
    private final class Closing extends Task {
        private final List<Hold> held;
        private final long callerWaitsUntil = Clock.now() + CLOSE_TIMEOUT;
        private long until = callerWaitsUntil;

        Closing(List<Hold> held) {
            super(Engine.this);
            this.held = new ArrayList<>(held);
        }

        @Override
        void step() {
            long now = Clock.now();
            for (Hold hold : held) {
                if (config.releaseOnClose() && !hold.call.scoped()) {
                    hold.loseByClose();
                    hold.release();
                }
            }

            held.removeIf(hold -> !awaits(hold, now));
            if (!held.isEmpty()) {
                until = now + CLOSE_TIMEOUT; // the releases that follow the work get their full time
            } else if (jobs.isEmpty() || timedOut(until)) {
                closed = true;
            }

            // Poll often only while the caller of close waits, because the work may run for hours.
            long pause = now < callerWaitsUntil ? 5 * MILLI : 250 * MILLI;
            sleepUntil(now + pause);
        }

        private boolean awaits(Hold hold, long now) {
            // A function whose lock is not renewed still releases it, if it ends within the lease.
            boolean leased = !hold.releasing && hold.mayBeGranted() && now < hold.validUntil();
            return hold.awaitsWork() || (hold.call.scoped() && leased);
        }
    }

    private void endCalls() {
        for (Job<?> job : List.copyOf(jobs)) {
            if (!job.cleanup && !job.done) {
                job.cancel();
            }
            job.wake();
        }

        List.copyOf(holds).forEach(Hold::loseByClose);
    }

    /** Ends everything at once, when the loop has stopped. */
    void shutDown() {
        endCalls();
        List.copyOf(jobs).forEach(job -> job.fail(interruption()));
        List.copyOf(connections).forEach(session -> session.close(interruption()));
        owners.close();
    }
}
