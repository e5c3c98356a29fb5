package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Test;

class LockViewTest extends NodeTestBase {
    @Test
    void itIsReentrantPerThreadAcrossViews() throws Exception {
        Lock view = client.asLock("reentrant");
        view.lock();
        assertTrue(client.asLock("reentrant").tryLock());
        var other = new FutureTask<>(() -> {
            assertThrows(IllegalMonitorStateException.class, view::unlock);
            return view.tryLock() || view.tryLock(50, TimeUnit.MILLISECONDS);
        });
        start(other);
        assertFalse(other.get());
        view.unlock();
        assertEquals(1, client.holders("reentrant").list().size());
        view.unlock();
        assertEquals(0, client.holders("reentrant").list().size());
        assertThrows(IllegalMonitorStateException.class, view::unlock);
    }

    @Test
    void aReaderCannotUpgrade() {
        Lock read = client.asLock("rw", LockOptions.defaults().shared());
        read.lock();
        assertThrows(IllegalMonitorStateException.class, client.asLock("rw")::lock);
        read.unlock();
    }

    @Test
    void aLossShowsAtTheLastUnlock() throws Exception {
        Lock view = client.asLock("lost");
        view.lock();
        breakLock("lost");
        assertThrows(LockLostException.class, view::unlock);
        assertTrue(view.tryLock(Long.MAX_VALUE, TimeUnit.DAYS));
        view.unlock();
    }

    @Test
    void onlyLockInterruptiblyEndsOnAnInterrupt() throws Exception {
        Lock view = client.asLock("interrupts");
        var patient = new FutureTask<>(() -> {
            view.lock();
            view.unlock();
            return Thread.interrupted();
        });
        var impatient = new FutureTask<>(() -> assertThrows(InterruptedException.class, view::lockInterruptibly));
        view.lock();
        List<Thread> threads = List.of(start(patient), start(impatient));
        awaitWaiters("interrupts", 2);
        threads.forEach(Thread::interrupt);
        impatient.get();
        awaitWaiters("interrupts", 1);
        view.unlock();
        assertTrue(patient.get());
    }

    @Test
    void virtualThreadsExcludeEachOther() throws Exception {
        Lock view = client.asLock("counter");
        int[] counter = {0};
        Callable<Integer> increment = () -> {
            view.lock();
            try {
                int before = counter[0];
                Thread.sleep(1);
                counter[0] = before + 1;
                return before;
            } finally {
                view.unlock();
            }
        };
        try (ExecutorService threads = Executors.newVirtualThreadPerTaskExecutor()) {
            threads.invokeAll(Collections.nCopies(100, increment));
        }
        assertEquals(100, counter[0]);
    }
}
