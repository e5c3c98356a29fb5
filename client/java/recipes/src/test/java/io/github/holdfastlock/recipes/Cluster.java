package io.github.holdfastlock.recipes;

import io.github.holdfastlock.Holders;
import io.github.holdfastlock.HoldfastClient;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.regex.Pattern;

/** The three nodes of "holdfast dev". */
final class Cluster implements AutoCloseable {
    private static final String BINARY =
            System.getenv().getOrDefault("HOLDFAST_TEST_BINARY", Manual.ROOT.resolve("bin/holdfast").toString());
    private static final int PORTS = 30;
    /** Below the ports of outgoing connections, so that none of them takes that of a stopped node. */
    private static final AtomicInteger NEXT_PORT = new AtomicInteger(18420);

    private final Path dir;
    private final int port = freePorts();
    private final Program dev;

    Cluster(Path dir) throws IOException, InterruptedException {
        this.dir = dir;
        dev = holdfast(List.of("dev", "--base-port=" + port, "--data-dir=nodes"));
        try {
            status();
        } catch (Throwable e) {
            close();
            throw e;
        }
    }

    /** Starts nodes whose pause of grants ends by itself, within the default wait of 30 s. */
    static Cluster brieflyPaused(Path dir) throws IOException, InterruptedException {
        return pausedFor(dir, "25s");
    }

    /** Starts nodes whose pause of grants outlasts the test. A campaign waits even longer, so it stays queued. */
    static Cluster pausedForAnHour(Path dir) throws IOException, InterruptedException {
        return pausedFor(dir, "1h");
    }

    /** Starts nodes whose pause of grants outlasts every wait. */
    static Cluster paused(Path dir) throws IOException, InterruptedException {
        return pausedFor(dir, "30d");
    }

    private static Cluster pausedFor(Path dir, String length) throws IOException, InterruptedException {
        var cluster = new Cluster(dir);
        try {
            cluster.admin("pause", length);
        } catch (Throwable e) {
            cluster.close();
            throw e;
        }
        return cluster;
    }

    private static int freePorts() {
        while (true) {
            int first = NEXT_PORT.getAndAdd(PORTS);
            try {
                for (int next = first; next < first + PORTS; next++) {
                    new ServerSocket(next, 1, InetAddress.getLoopbackAddress()).close();
                }
                return first;
            } catch (IOException _) {
                // Try the next range.
            }
        }
    }

    String endpoints() {
        return addresses(port);
    }

    HoldfastClient client() {
        return HoldfastClient.builder().endpoints(endpoints()).build();
    }

    /** Returns the key's holders once at least so many callers wait for it. */
    Holders awaitWaiters(String key, int count) throws InterruptedException {
        try (var client = client()) {
            Holders holders = client.holders(key);
            while (holders.waiters() < count) {
                Thread.sleep(50);
                holders = client.holders(key);
            }
            return holders;
        }
    }

    /** Sends KILL or STOP to the leader. */
    void signalLeader(String signal) throws IOException, InterruptedException {
        String leader = Pattern.compile("(n\\d) +leader").matcher(status()).results()
                .findFirst().orElseThrow().group(1);
        holdfast(List.of("dev", "stop", leader, "--signal", signal, "--base-port=" + port, "--data-dir=nodes"))
                .succeed();
    }

    /** Returns what a command of the admin port prints. */
    String admin(String... arguments) throws IOException, InterruptedException {
        return holdfast(List.of(arguments), "--admin-endpoints", addresses(port + 2)).succeed();
    }

    private String status() throws IOException, InterruptedException {
        return admin("status", "--wait=2m", "--expect-voters=3");
    }

    private static String addresses(int first) {
        return "127.0.0.1:" + first + ",127.0.0.1:" + (first + 10) + ",127.0.0.1:" + (first + 20);
    }

    private Program holdfast(List<String> arguments, String... more) throws IOException {
        var command = new ArrayList<>(List.of(BINARY));
        command.addAll(arguments);
        command.addAll(List.of(more));
        return new Program(dir, Map.of(), command);
    }

    @Override
    public void close() {
        dev.close();
    }
}
