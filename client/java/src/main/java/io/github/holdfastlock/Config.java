package io.github.holdfastlock;

import java.util.List;
import java.util.function.Function;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;

/** The validated settings of a client. Its functions may block, and the secret is null if there is none. */
record Config(List<Endpoint> endpoints, Function<String, HostLookup> hosts, Supplier<Tls> tls, Supplier<byte[]> secret,
        byte[] label, String clusterName, long connectTimeout, boolean releaseOnClose, Hooks hooks) {
    /**
     * The TLS settings of one connection.
     *
     * @param context null for a plain connection
     * @param problems describes the unusable files whose last valid versions the context has
     */
    record Tls(SSLContext context, List<String> problems) {
        static final Tls NONE = new Tls(null, List.of());
    }
}
