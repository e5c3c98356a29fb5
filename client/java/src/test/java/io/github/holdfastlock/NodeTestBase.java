package io.github.holdfastlock;

import java.io.IOException;
import java.time.Duration;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Timeout;

/** Gives each test a client of the class's node. */
@Tag("server")
@Timeout(120)
abstract class NodeTestBase {
    static Node node;
    HoldfastClient client;

    @BeforeAll
    static void startNode() throws IOException {
        node = new Node();
    }

    @AfterAll
    static void stopNode() {
        node.close();
    }

    @BeforeEach
    void openClient() {
        client = node.client();
    }

    @AfterEach
    void closeClient() {
        client.close();
    }

    void awaitWaiters(String key, int count) throws Exception {
        Node.eventually(() -> client.holders(key).waiters() == count);
    }

    /** Ends the key's grant behind its holder's back. */
    void breakLock(String key) throws InterruptedException {
        try (var other = node.client()) {
            other.release(key, other.holders(key).list().getFirst().token(), Duration.ZERO);
        }
    }

    static Thread start(Runnable task) {
        var thread = new Thread(task);
        thread.start();
        return thread;
    }
}
