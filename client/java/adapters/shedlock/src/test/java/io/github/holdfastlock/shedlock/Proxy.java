package io.github.holdfastlock.shedlock;

import java.io.DataInputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/** A proxy to a node. It drops the first acquire and its connection, which to the client is a failover. */
final class Proxy implements AutoCloseable {
    /** The length of each request's binary header, which may contain a newline. */
    private static final Map<Character, Integer> HEADER_BYTES = Map.ofEntries(
            Map.entry('A', 10), Map.entry('C', 8), Map.entry('D', 20), Map.entry('F', 16), Map.entry('H', 9),
            Map.entry('K', 17), Map.entry('L', 20), Map.entry('P', 8), Map.entry('R', 16), Map.entry('W', 28),
            Map.entry('X', 26));

    /** The wait of each acquire so far, in milliseconds. */
    final List<Integer> waits = new CopyOnWriteArrayList<>();

    private final ServerSocket listener = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"));
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final URI node;
    private final Hook beforeAcquire;

    /** Runs before the proxy forwards or drops an acquire. The first has the number 1. */
    interface Hook {
        void run(int attempt) throws Exception;
    }

    Proxy(String endpoint, Hook beforeAcquire) throws IOException {
        node = URI.create("tcp://" + endpoint);
        this.beforeAcquire = beforeAcquire;
        start(() -> {
            while (true) {
                Socket client = listener.accept();
                start(() -> serve(client));
            }
        });
    }

    String endpoint() {
        return "127.0.0.1:" + listener.getLocalPort();
    }

    /** Runs a task until it returns, or fails because a socket is closed. */
    private void start(Callable<?> task) {
        threads.submit(task);
    }

    private Void serve(Socket client) throws Exception {
        try (client; var server = new Socket(node.getHost(), node.getPort())) {
            client.setTcpNoDelay(true);
            server.setTcpNoDelay(true);
            start(() -> server.getInputStream().transferTo(client.getOutputStream()));

            var requests = new DataInputStream(client.getInputStream());
            OutputStream toServer = server.getOutputStream();
            while (true) {
                ByteBuffer frame = readFrame(requests);
                byte op = frame.get(0);
                if (op == 'A' || op == 'X') {
                    waits.add(op == 'A' ? frame.get(1) * 1000 : frame.getInt(1));
                    beforeAcquire.run(waits.size());
                    if (waits.size() == 1) {
                        return null;
                    }
                }
                toServer.write(frame.array(), 0, frame.position());
            }
        }
    }

    private static ByteBuffer readFrame(DataInputStream in) throws IOException {
        byte op = in.readByte();
        ByteBuffer frame = ByteBuffer.allocate(2048).put(op).put(in.readNBytes(HEADER_BYTES.get((char) op)));
        byte next;
        do {
            next = in.readByte();
            frame.put(next);
        } while (next != '\n');
        return frame;
    }

    @Override
    public void close() throws IOException {
        listener.close();
        threads.shutdownNow();
    }
}
