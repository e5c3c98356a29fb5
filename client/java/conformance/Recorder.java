package conformance;

import io.github.holdfastlock.HeldLock;
import io.github.holdfastlock.HoldfastException;
import io.github.holdfastlock.Hooks;
import io.github.holdfastlock.LockLostException;
import java.time.Duration;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;

/** Records what the hooks report, for the adapter's command "events". */
final class Recorder implements Hooks {
    final Queue<String> events = new ConcurrentLinkedQueue<>();

    @Override
    public void done(String operation, String key, Duration took, Throwable error) {
        events.add(operation + " " + key + (error == null ? " ok" : " failed"));
    }

    @Override
    public void jeopardy(HeldLock lock, HoldfastException why) {
        events.add("jeopardy " + lock.keys().getFirst());
    }

    @Override
    public void safe(HeldLock lock) {
        events.add("safe " + lock.keys().getFirst());
    }

    @Override
    public void lost(HeldLock lock, LockLostException why) {
        events.add((lock.isHeld() ? "held " : "lost ") + lock.keys().getFirst());
    }

    @Override
    public void connected(String address) {
        events.add("connected");
    }

    @Override
    public void disconnected(String address, HoldfastException why) {
        events.add("disconnected");
    }
}
