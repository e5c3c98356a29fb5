package io.github.holdfastlock;

import java.net.URI;
import java.net.URISyntaxException;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The address of a node's client port. The host is not resolved. */
record Endpoint(String host, int port) {
    static final int DEFAULT_PORT = 7420;

    private static final Pattern ADDRESS = Pattern.compile(
            "(?i:tcp://)?(?:\\[(?<v6>[^\\]]+)\\]|(?<name>[\\w.-]*))(?::(?<port>\\d{1,5}))?/*");
    /** The start of a query, of a fragment, or of an option as in the connection strings of other products. */
    private static final Pattern OPTION_START = Pattern.compile(
            "[?#]|[;&][\\w.-]+=|(?i:password|pwd|secret|token)(?:=|%3[Dd])");
    /** A secret may follow an option's start, or its own prefix. */
    private static final Pattern SECRET_START = Pattern.compile(OPTION_START.pattern() + "|hf_(?=[\\w-]{20})");
    private static final Pattern SECRET = Pattern.compile("(?<![\\w-])hf_[\\w-]{43}(?![\\w-])");

    /** Parses addresses that are separated by commas or white space. */
    static List<Endpoint> parseAll(String list) {
        var endpoints = new LinkedHashSet<Endpoint>();
        for (String part : list.split("[,;\\s\\h]+")) {
            if (part.isEmpty()) {
                continue;
            }
            try {
                endpoints.add(parse(part));
            } catch (IllegalArgumentException e) {
                String shown = withoutSecrets(list); // a separator in a password splits its address
                throw shown.equals(list) ? e : invalidWithSecret(shown);
            }
        }

        if (endpoints.isEmpty()) {
            throw new IllegalArgumentException("no endpoints; pass the address of each node, as in 10.0.0.1:7420");
        }
        return List.copyOf(endpoints);
    }

    static Endpoint parse(String text) {
        Matcher match = ADDRESS.matcher(text);
        if (!match.matches()) {
            // Without brackets, the end of ::1:7420 could be a port.
            boolean ambiguous = text.matches(".*:\\d{4}") && isIpv6(text.substring(0, text.length() - 5));
            if (isIpv6(text) && !ambiguous) {
                return new Endpoint(text, DEFAULT_PORT);
            }
            throw invalid(text);
        }

        String v6 = match.group("v6");
        String host = v6 != null ? v6 : match.group("name");
        int port = match.group("port") == null ? DEFAULT_PORT : Integer.parseInt(match.group("port"));

        // InetAddress would take a bare number, such as a port, for an IPv4 address.
        boolean badIpv4 = host.matches("[\\d.]+") && !host.matches("((25[0-5]|2[0-4]\\d|1?\\d?\\d)(\\.(?!$)|$)){4}");
        boolean badIpv6 = v6 != null && !isIpv6(v6);
        boolean badPort = port < 1 || port > 65535;
        boolean isSecret = SECRET.matcher(host).find(); // a lookup would send it to a DNS server
        if (badIpv4 || badIpv6 || badPort || isSecret) {
            throw invalid(text);
        }

        return new Endpoint(host.isEmpty() ? "localhost" : host, port);
    }

    private static boolean isIpv6(String host) {
        try {
            return new URI("tcp://[" + host + "]").getHost() != null;
        } catch (URISyntaxException _) {
            return false;
        }
    }

    private static IllegalArgumentException invalid(String text) {
        return new IllegalArgumentException("endpoint " + Text.quote(text)
                + " is not a valid address; use host or host:port, as in 10.0.0.1:7420 or [fd00::1]:7420");
    }

    private static IllegalArgumentException invalidWithSecret(String shown) {
        return new IllegalArgumentException("endpoint " + Text.quote(shown)
                + " is not a valid address (a part is omitted, because it may be a secret); "
                + "use host:port, without credentials or options");
    }

    /** Returns the addresses with "..." in place of what precedes the last "@", and of what follows SECRET_START. */
    private static String withoutSecrets(String list) {
        int at = list.lastIndexOf('@');
        if (at >= 0 && OPTION_START.matcher(list.substring(0, at)).find()) {
            return "..."; // the "@" may end a password, or be a part of the option's value
        }

        String shown = at < 0 ? list : "..." + list.substring(at);
        Matcher start = SECRET_START.matcher(shown);
        return start.find() ? shown.substring(0, start.end()) + "..." : shown;
    }

    /** The generated method is linked on its first call, which would delay the first failover. */
    @Override
    public boolean equals(Object other) {
        return other instanceof Endpoint that && host.equals(that.host) && port == that.port;
    }

    @Override
    public int hashCode() {
        return 31 * host.hashCode() + port;
    }

    @Override
    public String toString() {
        return (host.contains(":") ? "[" + host + "]" : host) + ":" + port;
    }
}
