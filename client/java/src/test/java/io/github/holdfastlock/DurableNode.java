package io.github.holdfastlock;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;

/** A cluster of one node that keeps its grants when it is killed and started again, as a cluster does in an outage. */
final class DurableNode implements AutoCloseable {
    private static final String HOST = ownHost();

    final String endpoint;
    private final String adminEndpoint;
    private final ProcessBuilder command;
    private Process process;

    DurableNode(Path dir) throws IOException {
        InetAddress host = InetAddress.getByName(HOST);
        try (var clientPort = new ServerSocket(0, 1, host); var peerPort = new ServerSocket(0, 1, host);
                var adminPort = new ServerSocket(0, 1, host)) {
            endpoint = HOST + ":" + clientPort.getLocalPort();
            String peer = HOST + ":" + peerPort.getLocalPort();
            adminEndpoint = HOST + ":" + adminPort.getLocalPort();
            command = new ProcessBuilder(Node.BINARY, "serve", "--node-id=n1", "--data-dir=" + dir,
                    "--client-addr=" + endpoint, "--peer-addr=" + peer, "--peers=n1=" + peer,
                    "--admin-addr=" + adminEndpoint, "--log-level=error").inheritIO();
        }
        command.environment().keySet().removeIf(name -> name.startsWith("HOLDFAST_"));
        start();
    }

    /**
     * Returns a loopback address on which nothing takes a port while the node is down. Outgoing connections use
     * 127.0.0.1, and the other JVMs that run tests have other process IDs. Only Linux has such addresses by default.
     */
    private static String ownHost() {
        if (!System.getProperty("os.name").startsWith("Linux")) {
            return "127.0.0.1";
        }
        long pid = ProcessHandle.current().pid();
        return "127.74." + pid / 256 % 256 + "." + pid % 256;
    }

    HoldfastClient client() {
        return HoldfastClient.builder().endpoints(endpoint).build();
    }

    /** Returns what "holdfast history" prints for the key. */
    String history(String key) throws IOException, InterruptedException {
        var history = new ProcessBuilder(Node.BINARY, "history", key, "--admin-endpoints=" + adminEndpoint);
        history.environment().keySet().removeIf(name -> name.startsWith("HOLDFAST_"));
        return Node.run(history);
    }

    void start() throws IOException {
        process = command.start();
    }

    void kill() {
        process.destroyForcibly().onExit().join();
    }

    @Override
    public void close() {
        kill();
    }
}
