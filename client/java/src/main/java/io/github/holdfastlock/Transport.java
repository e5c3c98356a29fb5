package io.github.holdfastlock;

import java.io.EOFException;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.SocketOption;
import java.net.SocketTimeoutException;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.ClosedChannelException;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.util.Map;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult;
import javax.net.ssl.SSLEngineResult.Status;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;

/** A TCP connection, with or without TLS. A worker opens it, which blocks; after that nothing does. */
final class Transport {
    /**
     * Keeps an idle session in the table of a NAT, and ends a dead one. Times are in seconds. The options are found by
     * name, because a runtime may lack the module jdk.net or their support.
     */
    private static final Map<String, Integer> KEEPALIVE =
            Map.of("TCP_KEEPIDLE", 5, "TCP_KEEPINTERVAL", 2, "TCP_KEEPCOUNT", 3);

    /** Whether the TCP connection was established. */
    volatile boolean accepted;

    private volatile SocketChannel channel;
    private volatile boolean closed;
    private SSLEngine tls;
    private ByteBuffer encryptedIn;
    private ByteBuffer encryptedOut;

    /** Connects, with a time limit for each round trip. The context is null for a plain connection. */
    void open(Endpoint endpoint, InetSocketAddress ip, SSLContext context, int timeoutMillis) throws IOException {
        channel = SocketChannel.open();
        if (closed) { // close may have run before there was a channel
            channel.close();
            throw new ClosedChannelException();
        }

        channel.socket().connect(ip, timeoutMillis);
        accepted = true;

        channel.setOption(StandardSocketOptions.TCP_NODELAY, true);
        channel.setOption(StandardSocketOptions.SO_KEEPALIVE, true);
        for (SocketOption<?> option : channel.supportedOptions()) {
            if (KEEPALIVE.containsKey(option.name())) {
                tune(option, KEEPALIVE.get(option.name()));
            }
        }

        if (context != null) {
            channel.socket().setSoTimeout(timeoutMillis);
            String host = endpoint.host().replaceFirst("\\.$", ""); // a certificate's names have no final dot
            try {
                handshake(context.createSSLEngine(host, endpoint.port()));
            } catch (SocketTimeoutException e) {
                throw new IOException("connected, but the TLS handshake timed out", e);
            }
        }
        channel.configureBlocking(false);
    }

    private <T> void tune(SocketOption<T> option, Object value) throws IOException {
        channel.setOption(option, option.type().cast(value));
    }

    private void handshake(SSLEngine engine) throws IOException {
        tls = engine;
        tls.setUseClientMode(true);
        SSLParameters parameters = tls.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS"); // without it, JSSE accepts any host's certificate
        tls.setSSLParameters(parameters);

        encryptedIn = ByteBuffer.allocate(2 * tls.getSession().getPacketBufferSize()).flip();
        encryptedOut = ByteBuffer.allocate(2 * tls.getSession().getPacketBufferSize()).flip();
        var plain = ByteBuffer.allocate(tls.getSession().getApplicationBufferSize());

        tls.beginHandshake();
        while (true) {
            switch (tls.getHandshakeStatus()) {
                case NEED_TASK -> tls.getDelegatedTask().run(); // the next wrap throws its failure
                case NEED_WRAP -> {
                    Status status = tls.wrap(ByteBuffer.allocate(0), encryptedOut.clear()).getStatus();
                    requireOpen(status == Status.OK);
                    channel.write(encryptedOut.flip());
                }
                case NEED_UNWRAP -> {
                    Status status = tls.unwrap(encryptedIn, plain).getStatus();
                    if (status == Status.BUFFER_UNDERFLOW) {
                        readBlocking();
                    } else {
                        requireOpen(status == Status.OK);
                    }
                }
                default -> {
                    return;
                }
            }
        }
    }

    /** Reads from the socket's stream, because a read from the channel ignores the time limit. */
    private void readBlocking() throws IOException {
        int kept = encryptedIn.compact().position();
        int count = channel.socket().getInputStream().read(encryptedIn.array(), kept, encryptedIn.remaining());
        if (count <= 0) {
            throw new EOFException("the node closed the connection during the TLS handshake");
        }

        encryptedIn.position(kept + count).flip();
    }

    boolean secured() {
        return tls != null;
    }

    SelectionKey register(Selector selector, Session session) throws IOException {
        return channel.register(selector, SelectionKey.OP_READ, session);
    }

    /** Reads into a buffer that has room for a TLS record, and reports whether more may be available at once. */
    boolean read(ByteBuffer into) throws IOException {
        if (tls == null) {
            int count = channel.read(into);
            requireOpen(count >= 0);
            return !into.hasRemaining();
        }

        // Decrypt what has been buffered, and read from the socket only if that is not a whole record.
        SSLEngineResult result = tls.unwrap(encryptedIn, into);
        requireOpen(result.getStatus() != Status.CLOSED);
        if (result.bytesConsumed() > 0) {
            return true;
        }
        if (result.getStatus() != Status.BUFFER_UNDERFLOW) {
            throw new SSLException("unexpected TLS state: " + result);
        }

        int count = channel.read(encryptedIn.compact());
        encryptedIn.flip();
        requireOpen(count >= 0);
        return count > 0;
    }

    /** Writes as much as the system accepts, and reports whether that was all. */
    boolean write(ByteBuffer data) throws IOException {
        if (tls == null) {
            channel.write(data);
            return !data.hasRemaining();
        }

        while (true) {
            // A record must be written in full before the next one reuses its buffer.
            if (encryptedOut.hasRemaining()) {
                channel.write(encryptedOut);
            }
            if (encryptedOut.hasRemaining()) {
                return false;
            }
            if (!data.hasRemaining()) {
                return true;
            }

            SSLEngineResult result = tls.wrap(data, encryptedOut.clear());
            requireOpen(result.bytesProduced() > 0);
            encryptedOut.flip();
        }
    }

    private static void requireOpen(boolean open) throws EOFException {
        if (!open) {
            throw new EOFException("the node closed the connection");
        }
    }

    /** Closes the connection. A reset keeps the system from delivering what it has not sent yet (close-session). */
    void close(boolean reset) {
        closed = true;
        try (SocketChannel open = channel) {
            if (open != null && reset) {
                open.setOption(StandardSocketOptions.SO_LINGER, 0);
            }
        } catch (IOException _) {
            // It was closed already.
        }
    }
}
