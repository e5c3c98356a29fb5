package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Test;

/** When a campaign warns, which interrupts end a term, and which end the campaign. */
class CampaignTest extends NodeTestBase {
    /** What the leader does in its first term. */
    private interface FirstTerm {
        void lead(HeldLock lock) throws InterruptedException;
    }

    private int countTerms(FirstTerm first) throws InterruptedException {
        var terms = new AtomicInteger();
        return client.campaign("terms", LockOptions.defaults(), lock -> {
            if (terms.incrementAndGet() == 1) {
                first.lead(lock);
            }
            return terms.get();
        });
    }

    private void depose(HeldLock lock) {
        client.release("terms", lock.token(), Duration.ZERO);
    }

    @Test
    void warnsOfLastingBusyOnceAMinute() {
        var busy = new BusyStreak();
        var warned = new ArrayList<Integer>();
        for (int second = 0; second < 130; second++) {
            HoldfastException failure = second == 2 ? new LockTimeoutException("taken") : new BusyException("paused");
            if (busy.warnsOf(failure, second * Clock.SECOND)) {
                warned.add(second);
            }
        }
        assertEquals(List.of(6, 66, 126), warned);
    }

    @Test
    void aCallbacksInterruptEndsOnlyTheTerm() throws Exception {
        Thread thread = Thread.currentThread();
        FirstTerm throwsIt = lock -> {
            depose(lock.onExpiring(thread::interrupt));
            new CountDownLatch(1).await();
        };
        FirstTerm keepsTheFlag = lock -> {
            depose(lock.onLost(_ -> thread.interrupt()));
            while (!thread.isInterrupted()) {
                LockSupport.park();
            }
        };
        FirstTerm returnsBeforeIt = lock -> depose(lock.onExpiring(() -> {
            LockSupport.parkNanos(100 * Clock.MILLI);
            thread.interrupt();
        }));
        for (FirstTerm first : List.of(throwsIt, keepsTheFlag, returnsBeforeIt)) {
            assertEquals(2, countTerms(first));
            assertFalse(Thread.interrupted());
        }
    }

    @Test
    void anyOtherInterruptEndsTheCampaign() {
        Thread thread = Thread.currentThread();
        for (FirstTerm before : List.<FirstTerm>of(lock -> lock.onExpiring(thread::interrupt), this::depose)) {
            assertThrows(InterruptedException.class, () -> countTerms(lock -> {
                before.lead(lock);
                thread.interrupt();
                new CountDownLatch(1).await();
            }));
        }
    }

    @Test
    void aBlockedCallbackDoesNotStopTheCampaign() throws Exception {
        var unblock = new CompletableFuture<Void>();
        assertEquals(2, countTerms(lock -> depose(lock.onExpiring(unblock::join))));
        unblock.complete(null);
    }
}
