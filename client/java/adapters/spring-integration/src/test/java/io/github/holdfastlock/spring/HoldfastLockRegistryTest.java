package io.github.holdfastlock.spring;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.holdfastlock.HoldfastClient;
import io.github.holdfastlock.LockOptions;
import java.io.IOException;
import java.util.UUID;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;

@Tag("adapter")
@Timeout(60)
class HoldfastLockRegistryTest {
    private static Process node;
    private static String endpoints;

    private final String prefix = UUID.randomUUID() + "/";

    @BeforeAll
    static void startNode() throws IOException {
        String binary = System.getenv().getOrDefault("HOLDFAST_TEST_BINARY", "../../../../bin/holdfast");
        node = new ProcessBuilder(binary, "dev", "--throwaway").redirectError(ProcessBuilder.Redirect.INHERIT).start();
        endpoints = node.inputReader().readLine().split("[= ]")[1];
    }

    @AfterAll
    static void stopNode() {
        node.destroy();
        node.onExit().join();
    }

    private HoldfastLockRegistry registry(HoldfastClient client) {
        return new HoldfastLockRegistry(client, prefix, LockOptions.defaults());
    }

    private static void awaitElection(LockRegistryLeaderInitiator candidate) throws InterruptedException {
        while (!candidate.getContext().isLeader()) {
            Thread.sleep(5);
        }
    }

    @Test
    void aStandbyLeadsOnceTheLeaderStops() throws InterruptedException {
        try (var first = HoldfastClient.connect(endpoints); var second = HoldfastClient.connect(endpoints)) {
            var leader = new LockRegistryLeaderInitiator(registry(first));
            var standby = new LockRegistryLeaderInitiator(registry(second));
            try {
                leader.start();
                awaitElection(leader);
                standby.start();
                while (first.holders(prefix + "leader").waiters() == 0) {
                    Thread.sleep(5);
                }
                assertFalse(standby.getContext().isLeader());
                leader.stop();
                awaitElection(standby);
            } finally {
                leader.stop();
                standby.stop();
            }
        }
    }

    @Test
    void aKeyMustBeAString() throws InterruptedException {
        try (var client = HoldfastClient.connect(endpoints)) {
            assertThrows(IllegalArgumentException.class, () -> registry(client).obtain(new Object()));
        }
    }
}
