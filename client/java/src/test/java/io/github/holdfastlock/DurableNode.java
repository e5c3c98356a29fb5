package io.github.holdfastlock;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;

/** A cluster of one node that keeps its grants when it is killed and started again, as a cluster does in an outage. */
final class DurableNode implements AutoCloseable {
    /** Outgoing connections use 127.0.0.1, so none of them takes a port while the node is down. */
    private static final String HOST = System.getProperty("os.name").startsWith("Linux") ? "127.74.0.1" : "127.0.0.1";

    final String endpoint;
    private final ProcessBuilder command;
    private Process process;

    DurableNode(Path dir) throws IOException {
        InetAddress host = InetAddress.getByName(HOST);
        try (var clientPort = new ServerSocket(0, 1, host); var peerPort = new ServerSocket(0, 1, host);
                var adminPort = new ServerSocket(0, 1, host)) {
            endpoint = HOST + ":" + clientPort.getLocalPort();
            String peer = HOST + ":" + peerPort.getLocalPort();
            command = new ProcessBuilder(Node.BINARY, "serve", "--node-id=n1", "--data-dir=" + dir,
                    "--client-addr=" + endpoint, "--peer-addr=" + peer, "--peers=n1=" + peer,
                    "--admin-addr=" + HOST + ":" + adminPort.getLocalPort(), "--log-level=error").inheritIO();
        }
        command.environment().keySet().removeIf(name -> name.startsWith("HOLDFAST_"));
        start();
    }

    HoldfastClient client() {
        return HoldfastClient.builder().endpoints(endpoint).build();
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
