package io.github.holdfastlock;

import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/** A key as a java.util.concurrent Lock. Each thread queues at the server; only the reentrancy is local. */
final class LockView implements Lock {
    private static final long WARNING_INTERVAL = 60 * Clock.SECOND;

    private final Engine engine;
    private final Key key;
    private final LockOptions options;
    /** By thread and key. Finding an entry allocates nothing, so unlock works while the heap is full. */
    private final Map<Thread, Map<String, Entry>> entries;
    private volatile long warnAt = Clock.PAST;

    /** A thread's lock on a key, which all views of the client share. */
    static final class Entry {
        private final HeldLock lock;
        private final int limit;
        private long depth = 1;

        private Entry(HeldLock lock, int limit) {
            this.lock = lock;
            this.limit = limit;
        }
    }

    LockView(Engine engine, Key key, LockOptions options, Map<Thread, Map<String, Entry>> entries) {
        this.engine = engine;
        this.key = key;
        this.options = options;
        this.entries = entries;
    }

    @Override
    public void lock() {
        boolean reentered = reenter();
        if (!reentered) {
            HeldLock lock = contender(Calls::uninterruptibly).persist();
            enter(lock);
        }
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        Calls.checkInterrupt();

        boolean reentered = reenter();
        if (!reentered) {
            HeldLock lock = contender(CountDownLatch::await).persist();
            enter(lock);
        }
    }

    @Override
    public boolean tryLock() {
        return attempt(0, Calls::uninterruptibly);
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        Calls.checkInterrupt();

        // The interface allows a longer wait than the protocol, so it may take several calls.
        long left = Math.max(unit.toNanos(time), 0);
        boolean locked;
        do {
            locked = attempt(Math.min(left, Text.MAX_DURATION), CountDownLatch::await);
            left -= Text.MAX_DURATION;
        } while (!locked && left > 0);
        return locked;
    }

    private <E extends Exception> boolean attempt(long wait, Calls.Waiter<E> waiter) throws E {
        boolean reentered = reenter();
        if (reentered) {
            return true;
        }

        try {
            HeldLock lock = contender(waiter).attempt(wait);
            if (lock == null) {
                return false;
            }
            enter(lock);
            return true;
        } catch (HoldfastException e) {
            // Frameworks that poll a Lock, such as Spring's leader initiator, retry without showing the exception.
            if (Clock.now() >= warnAt && !engine.closing()) {
                warnAt = Clock.now() + WARNING_INTERVAL;
                Workers.logNow(Level.WARNING, e.getMessage(), null);
            }
            throw e;
        }
    }

    private <E extends Exception> Contender<E> contender(Calls.Waiter<E> waiter) {
        return new Contender<>(engine, key, options, Acquire.Releaser.THREAD, waiter);
    }

    /** Returns this thread's lock on the key, or null. */
    private Entry entry() {
        Map<String, Entry> own = entries.get(Thread.currentThread());
        Entry entry = own == null ? null : own.get(key.text());
        return entry == null || entry.lock.hold.dropped ? null : entry;
    }

    private void enter(HeldLock lock) {
        try {
            Map<String, Entry> own = entries.computeIfAbsent(Thread.currentThread(), _ -> new HashMap<>());
            own.put(key.text(), new Entry(lock, options.holderLimit()));
        } catch (Error e) {
            // Without an entry the thread cannot unlock, so the loop releases the lock.
            lock.hold.dropped = true;
            engine.loop.rescan = true;
            throw e;
        }
    }

    /** Locks again if this thread holds the key, and reports whether it does. */
    private boolean reenter() {
        Entry entry = entry();
        if (entry == null) {
            return false;
        }

        // As an unsigned number, the limit of a shared lock is the highest.
        boolean upgrades = Integer.compareUnsigned(options.holderLimit(), entry.limit) < 0;
        if (upgrades) {
            throw new IllegalMonitorStateException(
                    "this thread shares " + key + " with other holders, and cannot upgrade; unlock it first");
        }

        entry.lock.check();
        entry.depth++;
        return true;
    }

    @Override
    public void unlock() {
        Entry entry = entry();
        if (entry == null) {
            throw new IllegalMonitorStateException("this thread does not hold " + key);
        }

        entry.depth--;
        if (entry.depth == 0) {
            try (entry.lock) {
                Map<String, Entry> own = entries.get(Thread.currentThread());
                own.remove(key.text());
                if (own.isEmpty()) {
                    entries.remove(Thread.currentThread());
                }
            }
        }
    }

    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a holdfast lock has no conditions");
    }

    @Override
    public String toString() {
        return "Lock[" + key + "]";
    }
}
