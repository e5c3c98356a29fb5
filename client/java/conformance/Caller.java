package conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.holdfastlock.HoldfastClient;
import io.github.holdfastlock.HoldfastException;
import io.github.holdfastlock.LockOptions;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/** Increments a fenced counter, or measures the lock+unlock rate. See client/conformance/README.md. */
final class Caller {
    private Caller() { }

    /** The call that a benchmark repeats. Each caller has its own key, and counts its calls from 0. */
    private interface Form {
        void call(String key, long index) throws InterruptedException;
    }

    public static void main(String[] args) throws Exception {
        if (args.length < 3) {
            System.err.println("usage: caller count ENDPOINTS KEY | caller fresh ENDPOINTS PREFIX | "
                    + "caller bench ENDPOINTS CALLERS SECONDS [function|once|skip]");
            System.exit(2);
        }
        try (var client = HoldfastClient.builder().endpoints(args[1]).build()) {
            switch (args[0]) {
                case "count" -> count(client, args[2]);
                case "fresh" -> fresh(client, args[2]);
                case "bench" -> {
                    Form form = form(client, args.length > 4 ? args[4] : "");
                    bench(form, Integer.parseInt(args[2]), Double.parseDouble(args[3]));
                }
                default -> throw new IllegalArgumentException("unknown command " + args[0]);
            }
        }
    }

    private static void count(HoldfastClient client, String key) throws IOException, InterruptedException {
        var replies = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        var options = LockOptions.defaults().withLease(Duration.ofSeconds(3));
        for (String reply = ""; reply != null;) {
            try (var lock = client.lock(key, options)) {
                String token = Long.toUnsignedString(lock.token());
                System.out.println("read " + token);
                reply = replies.readLine();
                if (reply != null && !"stale".equals(reply)) {
                    System.out.println("write " + token + " " + (Long.parseLong(reply) + 1));
                    reply = replies.readLine();
                }
            } catch (HoldfastException e) {
                System.err.println(e);
            }
        }
    }

    private static void fresh(HoldfastClient client, String prefix) throws InterruptedException {
        for (long i = 0;; i++) {
            try (var lock = client.lock(prefix + i)) {
                System.out.println(Long.toUnsignedString(lock.token()));
            }
            Thread.sleep(5);
        }
    }

    private static Form form(HoldfastClient client, String name) {
        return switch (name) {
            case "" -> (key, _) -> client.lock(key).close();
            case "function" -> (key, index) -> client.withLock(key + "/" + index, _ -> null);
            case "once" -> (key, index) -> once(client, key + "/" + index, Duration.ofSeconds(1), true);
            case "skip" -> (key, index) -> once(client, key, Duration.ofMinutes(10), index == 0);
            default -> throw new IllegalArgumentException("unknown form " + name + "; use function, once or skip");
        };
    }

    private static void once(HoldfastClient client, String key, Duration period, boolean mustRun)
            throws InterruptedException {
        boolean ran = client.once(key, period, _ -> null).ran();
        if (ran != mustRun) {
            throw new IllegalStateException("the job " + key + (ran ? " ran again" : " was skipped"));
        }
    }

    private static void bench(Form form, int callers, double seconds) throws Exception {
        long start = System.nanoTime() + TimeUnit.SECONDS.toNanos(1);
        var loops = new ArrayList<Callable<Long>>();
        for (int i = 0; i < callers; i++) {
            String key = "bench/java/" + ProcessHandle.current().pid() + "/" + i;
            loops.add(() -> {
                long pairs = 0;
                for (long index = 0;; index++) {
                    form.call(key, index);
                    long elapsed = System.nanoTime() - start;
                    if (elapsed >= seconds * 1e9) {
                        return pairs;
                    }
                    pairs += elapsed >= 0 ? 1 : 0;
                }
            });
        }
        try (ExecutorService threads = Executors.newFixedThreadPool(callers)) {
            long pairs = 0;
            for (Future<Long> loop : threads.invokeAll(loops)) {
                pairs += loop.get();
            }
            System.out.println(pairs / seconds);
        }
    }
}
