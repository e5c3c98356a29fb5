package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.SECOND;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.FileInputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Function;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;

/** Configures a {@link HoldfastClient}. Files are checked when it is built, and read again for each connection. */
public final class ClientBuilder {
    private Environment environment = new Environment(Map.of());
    private List<Endpoint> endpoints;
    private SSLContext context;
    private boolean systemCa;
    private Credentials.Source ca;
    private Credentials.Source certificate;
    private Credentials.Source key;
    private byte[] secret;
    private Credentials.Source secretFile;
    private byte[] label;
    private String clusterName;
    private Long connectTimeout;
    private boolean releaseOnClose;
    private Hooks hooks;

    ClientBuilder() { }

    /** Takes every setting that is not made in code from the HOLDFAST_ variables of this process. */
    public ClientBuilder fromEnvironment() {
        return fromEnvironment(System.getenv());
    }

    /** Takes every setting that is not made in code from these variables. */
    public ClientBuilder fromEnvironment(Map<String, String> variables) {
        environment = new Environment(Map.copyOf(variables));
        return this;
    }

    /** Sets the nodes, as host or host:port. A string may list several, separated by commas or white space. */
    public ClientBuilder endpoints(String... addresses) {
        endpoints = Endpoint.parseAll(String.join(",", List.of(addresses)));
        return this;
    }

    /** Turns TLS on, with the CAs that the JVM trusts. */
    public ClientBuilder tls() {
        systemCa = true;
        return this;
    }

    /** Turns TLS on, with the CAs in a PEM file. */
    public ClientBuilder tls(Path caFile) {
        ca = new Credentials.Source("tls", Objects.requireNonNull(caFile, "caFile"));
        return this;
    }

    /** Turns TLS on, with a context that replaces all other TLS settings. The client still asks for the host check. */
    public ClientBuilder tls(SSLContext sslContext) {
        context = Objects.requireNonNull(sslContext, "sslContext");
        return this;
    }

    /** Presents this certificate instead of one from javax.net.ssl.keyStore. The files are PEM, and not encrypted. */
    public ClientBuilder certificate(Path certificateFile, Path keyFile) {
        certificate = new Credentials.Source("certificate", Objects.requireNonNull(certificateFile, "certificateFile"));
        key = new Credentials.Source("certificate", Objects.requireNonNull(keyFile, "keyFile"));
        return this;
    }

    /** Authenticates with a secret from "holdfast secret". White space around it is ignored. */
    public ClientBuilder secret(String text) {
        secret = Text.encode("secret", text.strip(), 1, 255);
        secretFile = null;
        return this;
    }

    /** Authenticates with the secret in a file. */
    public ClientBuilder secretFile(Path file) {
        secretFile = new Credentials.Source("secretFile", Objects.requireNonNull(file, "file"));
        return this;
    }

    /** Describes the client to operators. The default is host/program/pid. */
    public ClientBuilder label(String text) {
        label = Text.encode("label", text, 0, 255);
        return this;
    }

    /** Refuses the nodes of any other cluster. */
    public ClientBuilder clusterName(String name) {
        clusterName = checkedName(name);
        return this;
    }

    /** Sets the time limit for each round trip of a connection attempt. The default is one second. */
    public ClientBuilder connectTimeout(Duration timeout) {
        connectTimeout = checkedTimeout(timeout);
        return this;
    }

    /**
     * Makes {@link HoldfastClient#close} release the locks that are still held, so stop their work first. A lock of
     * withLock, withLockAsync or campaign is released only when its function has ended.
     */
    public ClientBuilder releaseOnClose() {
        releaseOnClose = true;
        return this;
    }

    /** Sets the callbacks for metrics and traces. */
    public ClientBuilder hooks(Hooks callbacks) {
        hooks = Objects.requireNonNull(callbacks, "callbacks");
        return this;
    }

    /** Returns a client that connects on first use, so that a program can start while the cluster is down. */
    public HoldfastClient build() {
        List<Endpoint> nodes = setting(endpoints, "HOLDFAST_ENDPOINTS", Endpoint::parseAll, null);
        if (nodes == null) {
            throw new IllegalArgumentException("no endpoints; call endpoints, or set HOLDFAST_ENDPOINTS for "
                    + "fromEnvironment, as in 10.0.0.1,10.0.0.2,10.0.0.3");
        }

        byte[] fixedSecret = secret; // a copy, because the builder may be changed later
        boolean secretInCode = secretFile != null || fixedSecret != null;
        Credentials.Source file = secretInCode ? secretFile : environment.file("HOLDFAST_SECRET_FILE");
        Supplier<Config.Tls> tls = tlsSettings();
        Supplier<byte[]> secrets = Credentials.secret(file, () -> fixedSecret);

        byte[] ownLabel = label != null ? label : defaultLabel();
        String name = setting(clusterName, "HOLDFAST_CLUSTER_NAME", ClientBuilder::checkedName, "");
        long timeout = setting(connectTimeout, "HOLDFAST_CONNECT_TIMEOUT",
                text -> checkedTimeout(Environment.duration(text)), SECOND);

        return new HoldfastClient(
                new Config(nodes, HostLookup::shared, tls, secrets, ownLabel, name, timeout, releaseOnClose, hooks));
    }

    /**
     * Returns a client that has reached the leader. It waits for five seconds, or four connect timeouts if that is
     * longer.
     */
    public HoldfastClient connect() {
        HoldfastClient client = build();
        try {
            client.awaitLeader();
            return client;
        } catch (HoldfastException e) {
            client.close();
            throw e.during("connect");
        } catch (Error e) {
            client.close();
            throw e;
        }
    }

    private <T> T setting(T inCode, String variable, Function<String, T> parse, T fallback) {
        T value = inCode != null ? inCode : environment.get(variable, parse);
        return value != null ? value : fallback;
    }

    private Supplier<Config.Tls> tlsSettings() {
        if (context != null) {
            var fixed = new Config.Tls(context, List.of());
            return () -> fixed;
        }

        boolean caInCode = ca != null || systemCa;
        var caFile = caInCode ? ca : environment.file("HOLDFAST_TLS_CA");
        var certificateFile = certificate != null ? certificate : environment.file("HOLDFAST_TLS_CERT");
        var keyFile = key != null ? key : environment.file("HOLDFAST_TLS_KEY");
        if ((certificateFile == null) != (keyFile == null)) {
            throw new IllegalArgumentException("HOLDFAST_TLS_CERT and HOLDFAST_TLS_KEY must be set together");
        }

        if (caFile == null && !systemCa) {
            if (certificateFile != null) {
                throw new IllegalArgumentException(certificateFile.setting()
                        + ": a client certificate needs TLS; call tls, or set HOLDFAST_TLS_CA to a file or \"system\"");
            }
            return () -> Config.Tls.NONE;
        }

        // Only the variable has this special value. A path that is given in code is always a file.
        boolean variableSaysSystem = !caInCode && "system".equals(caFile.path().toString());
        var files = new TlsFiles(variableSaysSystem ? null : caFile, certificateFile, keyFile);
        return files::load;
    }

    private static String checkedName(String name) {
        Text.encode("the cluster name", name, 0, 255);
        return name;
    }

    private static long checkedTimeout(Duration timeout) {
        return Text.nanos("the connect timeout", timeout, MILLI);
    }

    /** Avoids InetAddress.getLocalHost, which waits for DNS. */
    private static byte[] defaultLabel() {
        String host;
        try (var in = new FileInputStream("/proc/sys/kernel/hostname")) {
            host = new String(in.readAllBytes(), UTF_8).strip();
        } catch (IOException _) {
            host = System.getenv().getOrDefault("COMPUTERNAME", System.getenv().getOrDefault("HOSTNAME", "unknown"));
        }

        String mainClassOrJar = System.getProperty("sun.java.command", "java").split(" ", 2)[0];
        String program = mainClassOrJar.replaceFirst(".*[/\\\\]", "");
        String text = host + "/" + program + "/" + ProcessHandle.current().pid();

        var bytes = ByteBuffer.allocate(255); // the encoder stops at the last character that fits
        UTF_8.newEncoder().encode(CharBuffer.wrap(text.replace('\n', ' ')), bytes, true);
        return Arrays.copyOf(bytes.array(), bytes.position());
    }
}
