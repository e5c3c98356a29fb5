package io.github.holdfastlock;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.FileInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.net.spi.InetAddressResolverProvider;
import java.security.Security;
import java.util.Arrays;
import java.util.Objects;
import java.util.stream.Stream;

/** The JVM's resolver. */
final class JvmNameService implements HostLookup.NameService {
    /** The service by which a program replaces the resolver. */
    private static final String PROVIDER = InetAddressResolverProvider.class.getName();

    @Override
    public InetAddress[] lookUp(String host) throws UnknownHostException {
        return InetAddress.getAllByName(host);
    }

    /**
     * Only DNS is known to ignore case. A custom resolver or a hosts file may override one spelling and leave the
     * others to DNS, whose answer could then lead to another cluster.
     */
    @Override
    public boolean allowsVariants(String host) {
        boolean replaced = System.getProperty("jdk.net.hosts.file") != null || hasCustomResolver();
        return !replaced && !cachesForever() && !isInHostsFile(host);
    }

    /** Such a cache would use up the variants, and the last one's answer would stand even if it was temporary. */
    private static boolean cachesForever() {
        String seconds = Security.getProperty("networkaddress.cache.ttl");
        if (seconds == null) {
            seconds = System.getProperty("sun.net.inetaddr.ttl");
        }
        return seconds != null && seconds.startsWith("-");
    }

    private static boolean hasCustomResolver() {
        // The JVM asks the context class loader of the thread that makes its first lookup. In an executable JAR with
        // nested libraries, that is not the system class loader.
        ClassLoader context = Thread.currentThread().getContextClassLoader();
        ClassLoader own = JvmNameService.class.getClassLoader();
        boolean onClassPath = Stream.of(context, own, ClassLoader.getSystemClassLoader())
                .filter(Objects::nonNull)
                .anyMatch(loader -> loader.getResource("META-INF/services/" + PROVIDER) != null);

        return onClassPath || ModuleLayer.boot().modules().stream()
                .flatMap(module -> module.getDescriptor().provides().stream())
                .anyMatch(provided -> PROVIDER.equals(provided.service()));
    }

    private static boolean isInHostsFile(String host) {
        try (var in = new FileInputStream("/etc/hosts")) {
            String entries = new String(in.readAllBytes(), ISO_8859_1).replaceAll("#.*", "");
            return Arrays.stream(entries.split("\\s+")).anyMatch(host::equalsIgnoreCase);
        } catch (IOException _) {
            return false;
        }
    }
}
