package conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.holdfastlock.BusyException;
import io.github.holdfastlock.ClientClosedException;
import io.github.holdfastlock.HeldLock;
import io.github.holdfastlock.Holder;
import io.github.holdfastlock.HoldfastClient;
import io.github.holdfastlock.IndeterminateException;
import io.github.holdfastlock.LockOptions;
import io.github.holdfastlock.LockTimeoutException;
import io.github.holdfastlock.NotHeldException;
import io.github.holdfastlock.NotRecordedException;
import io.github.holdfastlock.RefusedException;
import io.github.holdfastlock.UnavailableException;
import io.github.holdfastlock.UnknownRunException;
import io.github.holdfastlock.Watch;
import io.github.holdfastlock.internal.Json;
import java.io.BufferedReader;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;

/** The conformance adapter. See client/conformance/README.md. */
final class Adapter {
    private static final Map<Long, HeldLock> LOCKS = new ConcurrentHashMap<>();
    /** For each running command, what gives it up. */
    private static final Map<Long, Runnable> CANCELS = new ConcurrentHashMap<>();
    private static final PrintStream OUT = new PrintStream(new FileOutputStream(FileDescriptor.out), true, UTF_8);
    /** For each campaign or job, whether its function is to fail. */
    private static final Map<Long, BlockingQueue<Boolean>> ENDINGS = new ConcurrentHashMap<>();
    private static final Recorder RECORDER = new Recorder();
    private static volatile HoldfastClient client;

    private final Map<?, ?> command;
    private final long id;

    Adapter(Map<?, ?> command) {
        this.command = command;
        id = number("id");
    }

    public static void main(String[] args) throws IOException {
        ExecutorService threads = Executors.newCachedThreadPool();
        var lines = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            var adapter = new Adapter((Map<?, ?>) Json.parse(line));
            Future<?> running = threads.submit(adapter::run);
            CANCELS.put(adapter.id, () -> running.cancel(true));
        }
        System.exit(0);
    }

    void run() {
        try {
            reply(execute());
        } catch (InterruptedException | IOException | RuntimeException e) {
            reply(",\"error\":\"" + kind(e) + "\",\"message\":" + quote(e.toString()));
        }
    }

    /** Returns the members of the reply. */
    private String execute() throws InterruptedException, IOException {
        switch (text("op")) {
            case "open" -> open();
            case "acquire" -> {
                String members = acquire();
                if (flag("forget")) {
                    LOCKS.clear();
                    client = null;
                    System.gc();
                }
                return members;
            }
            case "acquire_all" -> keep(client.lockAll(List.of(texts("keys")), options()));
            case "check" -> {
                return ",\"held\":" + LOCKS.get(number("target")).isHeld();
            }
            case "release" -> LOCKS.get(number("target")).release(millis("delay_ms"));
            case "renew_token" -> renewToken();
            case "campaign" -> {
                ENDINGS.put(id, new LinkedBlockingQueue<>());
                LockOptions term = LockOptions.defaults().withLease(millis("lease_ms")).atMost(millis("at_most_ms"));
                client.campaign(text("key"), term, this::lead);
            }
            case "once" -> {
                boolean ran = client.once(text("key"), millis("period_ms"), options(), this::work).ran();
                return ",\"ran\":" + ran;
            }
            case "run" -> client.withLock(text("key"), options(), this::work);
            case "finish" -> ENDINGS.get(number("target")).add(flag("fail"));
            case "spin" -> spin();
            case "close" -> client.close();
            case "events" -> {
                return ",\"events\":" + RECORDER.events.stream().map(Adapter::quote).toList();
            }
            case "watch" -> watch();
            case "cancel" -> CANCELS.get(number("target")).run();
            default -> throw new UnsupportedOperationException(text("op"));
        }
        return "";
    }

    private void renewToken() throws InterruptedException {
        long token = Long.parseUnsignedLong(text("token"));
        if (number("lease_ms") == 0) {
            client.renew(text("key"), token);
        } else {
            client.renew(text("key"), token, millis("lease_ms"));
        }
    }

    private void spin() {
        long until = System.nanoTime() + millis("wait_ms").toNanos();
        for (int i = 0; i < number("threads"); i++) {
            new Thread(() -> {
                while (System.nanoTime() < until) {
                    Thread.onSpinWait();
                }
            }).start();
        }
    }

    private void open() {
        var builder = HoldfastClient.builder().endpoints(texts("endpoints")).clusterName(text("cluster"));
        if (!text("secret").isEmpty()) {
            builder.secret(text("secret"));
        }
        if (!text("ca").isEmpty()) {
            builder.tls(Path.of(text("ca")));
        }
        if (!text("cert").isEmpty()) {
            builder.certificate(Path.of(text("cert")), Path.of(text("private_key")));
        }
        if (number("connect_timeout_ms") > 0) {
            builder.connectTimeout(millis("connect_timeout_ms"));
        }
        if (flag("release_on_close")) {
            builder.releaseOnClose();
        }
        if (flag("hooks")) {
            builder.hooks(RECORDER);
        }
        client = builder.connect();
    }

    private Void lead(HeldLock lock) throws InterruptedException, IOException {
        reply(",\"token\":\"" + Long.toUnsignedString(keep(lock).token()) + "\"");
        return awaitFinish();
    }

    private Void awaitFinish() throws InterruptedException, IOException {
        if (ENDINGS.get(id).take()) {
            throw new IOException("the function failed");
        }
        return null;
    }

    /** Is the function of a job. It waits for "finish" even after an interrupt, whose flag it restores. */
    private Void work(HeldLock lock) throws InterruptedException, IOException {
        ENDINGS.put(id, new LinkedBlockingQueue<>());
        try {
            return lead(lock);
        } catch (InterruptedException _) {
            try {
                return awaitFinish();
            } finally {
                Thread.currentThread().interrupt();
            }
        }
    }

    private String acquire() throws InterruptedException {
        HeldLock lock = keep(client.lock(text("key"), options()));
        return ",\"token\":\"" + Long.toUnsignedString(lock.token()) + "\",\"slot\":" + lock.slot();
    }

    private HeldLock keep(HeldLock lock) {
        LOCKS.put(id, lock);
        if (flag("unwatched") || flag("forget")) {
            return lock;
        }
        return lock.onLost(_ -> OUT.println("{\"lost\":" + id + "}"));
    }

    private LockOptions options() {
        LockOptions options = LockOptions.defaults().withLease(millis("lease_ms"))
                .withValue(text("value")).atLeast(millis("at_least_ms")).atMost(millis("at_most_ms"));
        options = flag("unset_wait") ? options : options.withWait(millis("wait_ms"));
        options = number("limit") == 0 ? options : options.withLimit((int) number("limit"));
        options = flag("shared") ? options.shared() : options;
        options = flag("no_renew") ? options.withoutRenewal() : options;
        options = flag("listed") ? options.withListing() : options;

        boolean retries = flag("retry") || List.of("once", "run").contains(text("op"));
        return retries ? options : options.withoutRetry();
    }

    private void watch() throws InterruptedException {
        Watch watch = client.watch(text("key"));
        while (true) {
            var holders = new ArrayList<String>();
            for (Holder holder : watch.next().list()) {
                String token = Long.toUnsignedString(holder.token());
                holders.add("{\"token\":\"" + token + "\",\"value\":" + quote(holder.value()) + "}");
            }
            reply(",\"holders\":" + holders);
        }
    }

    private static String kind(Exception error) {
        return switch (error) {
            case LockTimeoutException _ -> "timeout";
            case BusyException _ -> "busy";
            case IndeterminateException _ -> "indeterminate";
            case NotHeldException _ -> "not_held";
            case RefusedException _, IllegalArgumentException _ -> "refused";
            case ClientClosedException _ -> "closed";
            case UnavailableException _ -> "unavailable";
            case UnknownRunException _ -> "unknown_run";
            case NotRecordedException _ -> "not_recorded";
            case InterruptedException _ -> "cancelled";
            case IOException _ -> "failed";
            default -> "unexpected";
        };
    }

    private void reply(String members) {
        OUT.println("{\"id\":" + id + members + "}");
    }

    private static String quote(String text) {
        var quoted = new StringBuilder("\"");
        for (char c : text.toCharArray()) {
            quoted.append(c < ' ' || c == '"' || c == '\\' ? "\\u" + HexFormat.of().toHexDigits(c) : c);
        }
        return quoted + "\"";
    }

    private String text(String name) {
        return command.get(name) instanceof String text ? text : "";
    }

    private String[] texts(String name) {
        return ((List<?>) command.get(name)).toArray(new String[0]);
    }

    private long number(String name) {
        return command.get(name) instanceof Double number ? number.longValue() : 0;
    }

    private Duration millis(String name) {
        return Duration.ofMillis(number(name));
    }

    private boolean flag(String name) {
        return Boolean.TRUE.equals(command.get(name));
    }
}
