package io.github.holdfastlock;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class RefillTest extends NodeTestBase {
    /** Connects and stays idle. The resolver can be replaced only when a JVM starts. */
    static final class Idle {
        public static void main(String[] args) throws Exception {
            HoldfastClient.builder().endpoints(args[0]).secret("correct horse").build().lock("idle").close();
            System.out.println("connected");
            System.in.read();
        }
    }

    @Test
    void aRefillAtTheLastKnownAddressGivesAStrangerNoSecret(@TempDir Path dir) throws Exception {
        try (var moving = new DurableNode(dir.resolve("data"))) {
            Endpoint at = Endpoint.parse(moving.endpoint);
            Path hosts = Files.writeString(dir.resolve("hosts"), at.host() + " node.test\n");
            Process idle = node.java("-Djdk.net.hosts.file=" + hosts,
                    "-cp", "classes" + File.pathSeparator + "test-classes", Idle.class.getName(),
                    "node.test:" + at.port()).directory(Node.PROJECT.resolve("target").toFile())
                    .redirectError(ProcessBuilder.Redirect.INHERIT).start();
            try {
                assertEquals("connected", idle.inputReader().readLine());
                Files.writeString(hosts, "");
                moving.kill();
                String received = receiveAt(at);
                assertTrue(received.startsWith("H"));
                assertFalse(received.contains("correct horse"));
            } finally {
                idle.destroyForcibly();
            }
        }
    }

    /** Returns the first write of the next connection. A secret that is not withheld is part of it. */
    private static String receiveAt(Endpoint at) throws Exception {
        try (var stranger = new ServerSocket(at.port(), 1, InetAddress.getByName(at.host()))) {
            stranger.setSoTimeout(60_000);
            try (var connection = stranger.accept()) {
                byte[] bytes = new byte[4096];
                return new String(bytes, 0, connection.getInputStream().read(bytes), ISO_8859_1);
            }
        }
    }
}
