package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.Closeable;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.SocketException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A search outlasts its calls, but only briefly, and only until the client has had a leader. */
@Timeout(60)
class FirstSearchTest {
    /** Longer than a test, so that neither a handshake nor a search ends by itself. */
    private static final Duration ENDLESS = Duration.ofMinutes(10);
    private static final byte BAD_VERSION = 6;
    private static final byte BAD_SECRET = 10;
    private static final byte REVISION_OF_0_19 = 3;
    private static final byte REVISION_OF_0_20 = 4;

    private final List<Closeable> sockets = new ArrayList<>();
    // Each endpoint hangs unless the test answers there.
    private final ServerSocket first = listen();
    private final ServerSocket second = listen();
    private final ServerSocket hung = listen();
    private HoldfastClient client;
    private Engine engine;

    FirstSearchTest() throws IOException { }

    @AfterEach
    void close() throws IOException {
        client.close();
        for (Closeable socket : sockets) {
            socket.close();
        }
    }

    @Test
    void aLeaderThatAnswersAfterTheLastCallIsKept() throws Exception {
        build(first, second, hung);
        callAndGiveUp();
        refuse(accept(second)); // one refusal is no verdict
        answer(accept(first), 1, 'L');

        awaitEndOfSearch();
        assertTrue(inLoop(engine.sessions::reached));
    }

    @Test
    void theSearchEndsWithItsLastDial() throws Exception {
        build(first);
        callAndGiveUp();
        accept(first).close();
        awaitEndOfSearch();

        // The next search still looks for the first leader, so it outlasts its call too.
        callAndGiveUp();
        answer(accept(first), 1, 'L');
        awaitEndOfSearch();
        assertTrue(inLoop(engine.sessions::reached));
    }

    @Test
    void theSearchHasATimeLimit() throws Exception {
        build(Duration.ofMillis(1), hung);
        inLoop(() -> {
            engine.connector.beginSearch(true, Clock.NEVER);
            engine.connector.finder.addresses().getFirst().dialing = true; // as during a lookup that never ends
            return null;
        });
        awaitEndOfSearch();
    }

    @Test
    void closingEndsTheSearch() throws Exception {
        build(hung);
        callAndGiveUp();
        assertFalse(inLoop(() -> {
            engine.close();
            return engine.needsLeader();
        }));
    }

    @Test
    void wrongSettingsEndTheSearch() throws Exception {
        build(first, second);
        callAndGiveUp();
        refuse(accept(first));
        accept(first); // this dial is in progress at the verdict
        refuse(accept(second));
        awaitEndOfSearch();
    }

    @Test
    void nodesThatAreTooOldFailACallAsUnsupported() throws Exception {
        ServerSocket third = listen();
        build(first, second, third);
        Future<HeldLock> call = client.lockAsync("k", LockOptions.waiting(ENDLESS));
        send(accept(first), frame('E').put(BAD_VERSION).putLong(Wire.NO_OWNER));
        answer(accept(second), 1, 'P');
        welcome(accept(third), 1, REVISION_OF_0_19);

        String remedy = "too old for this client; upgrade it to release 0.20 or later";
        var error = Node.fails(ExecutionException.class, remedy, call::get);
        assertInstanceOf(UnsupportedException.class, error.getCause());
    }

    @Test
    void anOldNodeIsClosedAndTheSearchGoesOn() throws Exception {
        build(first, second);
        client.lockAsync("k", LockOptions.waiting(ENDLESS));
        Socket old = accept(first);
        welcome(old, 1, REVISION_OF_0_19);
        awaitClose(old);

        answer(accept(second), 1, 'L');
        Node.eventually(() -> inLoop(engine.sessions::reached));
    }

    @Test
    void aRefusedIdentityEndsTheSearch() throws Exception {
        build(first, second, hung);
        callAndGiveUp();
        answer(accept(first), 1, 'M');
        accept(first); // so the client has read that answer
        answer(accept(second), 2, 'L');

        awaitEndOfSearch();
        assertFalse(inLoop(engine.sessions::reached));
    }

    @Test
    void aLaterSearchEndsWithItsCalls() throws Exception {
        build(first);
        callAndGiveUp();
        try (Socket session = accept(first)) {
            answer(session, 1, 'L');
            Node.eventually(() -> inLoop(engine.sessions::reached));
        }
        Node.eventually(() -> inLoop(() -> engine.sessions.leader() == null));

        callAndGiveUp();
        assertFalse(inLoop(engine::needsLeader));
    }

    private ServerSocket listen() throws IOException {
        var listener = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
        sockets.add(listener);
        listener.setSoTimeout(60_000); // the test's timeout cannot interrupt accept
        return listener;
    }

    private void build(ServerSocket... endpoints) {
        build(ENDLESS, endpoints);
    }

    private void build(Duration connectTimeout, ServerSocket... endpoints) {
        String[] names = Stream.of(endpoints).map(each -> "127.0.0.1:" + each.getLocalPort()).toArray(String[]::new);
        client = HoldfastClient.builder().endpoints(names).connectTimeout(connectTimeout).build();
        engine = client.engine;
    }

    /** Starts a search, and leaves it without a call. */
    private void callAndGiveUp() throws Exception {
        Future<HeldLock> call = client.lockAsync("k", LockOptions.waiting(ENDLESS));
        Node.eventually(() -> inLoop(engine.connector.finder::dialing));
        call.cancel(false);
        Node.eventually(() -> inLoop(engine.jobs::isEmpty));
    }

    private void awaitEndOfSearch() throws Exception {
        Node.eventually(() -> !inLoop(engine.connector.finder::searching));
    }

    private <T> T inLoop(Callable<T> action) throws Exception {
        var task = new FutureTask<>(action);
        engine.loop.submit(task);
        return task.get();
    }

    /** Returns the next connection, once the client has sent its hello and its probe, which come in one write. */
    private Socket accept(ServerSocket endpoint) throws IOException {
        Socket socket = endpoint.accept();
        sockets.add(socket);
        assertNotEquals(-1, socket.getInputStream().read());
        return socket;
    }

    /** Completes a handshake, with L as a leader, M as a follower, or P as a leader that is too old. */
    private static void answer(Socket socket, long clusterId, char op) throws IOException {
        welcome(socket, clusterId, REVISION_OF_0_20);
        ByteBuffer answer = frame(op).putLong(Wire.PROBE_OWNER);
        if (op == 'L') {
            answer.putLong(1).putLong(socket.getLocalPort()); // the epoch and the node
        }
        send(socket, answer);
    }

    private static void welcome(Socket socket, long clusterId, byte revision) throws IOException {
        send(socket, frame('I').putLong(Wire.STANDBY_OWNER).putLong(0).putLong(clusterId).put(revision));
    }

    private static void awaitClose(Socket socket) throws IOException {
        socket.setSoTimeout(60_000); // the test's timeout cannot interrupt a read
        try {
            socket.getInputStream().readAllBytes();
        } catch (SocketException _) {
            // The client has closed it with a reset.
        }
    }

    private static void refuse(Socket socket) throws IOException {
        send(socket, frame('E').put(BAD_SECRET).putLong(Wire.STANDBY_OWNER));
    }

    private static ByteBuffer frame(char op) {
        return ByteBuffer.allocate(64).put((byte) op);
    }

    private static void send(Socket socket, ByteBuffer frame) throws IOException {
        frame.put((byte) '\n');
        socket.getOutputStream().write(frame.array(), 0, frame.position());
    }
}
