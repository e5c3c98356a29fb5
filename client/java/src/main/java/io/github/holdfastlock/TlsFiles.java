package io.github.holdfastlock;

import io.github.holdfastlock.Credentials.Source;
import java.security.GeneralSecurityException;
import java.util.List;
import java.util.Objects;
import java.util.function.Function;
import java.util.stream.Stream;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;

/**
 * Makes the TLS context of each connection from files. The CAs and the key pair are kept independently, so that a
 * broken key never keeps a removed CA trusted (last-valid-files).
 */
final class TlsFiles {
    private final LastValid<TrustManager[]> authorities;
    private final LastValid<KeyManager[]> keyPair;

    // The latest context, and what it was made from.
    private SSLContext context;
    private TrustManager[] trustManagers;
    private KeyManager[] keyManagers;

    /** Where a file is null, the JVM's stores apply. The certificate and its key are both null or both set. */
    TlsFiles(Source ca, Source certificate, Source key) {
        authorities = loadAuthorities(ca);
        keyPair = loadKeyPair(certificate, key);
        contextFor(authorities.value(), keyPair.value()); // so that a context that cannot be made is reported now
    }

    Config.Tls load() {
        LastValid.Loaded<TrustManager[]> trust = authorities.load();
        LastValid.Loaded<KeyManager[]> keys = keyPair.load();

        List<String> problems = Stream.of(trust.problem(), keys.problem()).filter(Objects::nonNull).toList();
        return new Config.Tls(contextFor(trust.value(), keys.value()), problems);
    }

    private synchronized SSLContext contextFor(TrustManager[] trust, KeyManager[] keys) {
        boolean unchanged = context != null && trust == trustManagers && keys == keyManagers;
        if (unchanged) {
            return context;
        }

        try {
            SSLContext fresh = SSLContext.getInstance("TLS");
            fresh.init(keys, trust, null);
            context = fresh;
        } catch (GeneralSecurityException e) {
            throw new IllegalArgumentException("cannot set up TLS: " + e.getMessage(), e);
        }
        trustManagers = trust;
        keyManagers = keys;
        return context;
    }

    private static LastValid<TrustManager[]> loadAuthorities(Source ca) {
        if (ca == null) {
            return new LastValid<>(List::of, _ -> null);
        }

        var bundle = new PemFile(ca);
        return new LastValid<>(() -> List.of(ca.readPem()),
                texts -> bundle.parse(texts.getFirst(), pem -> Credentials.trust(ca, pem)));
    }

    private static LastValid<KeyManager[]> loadKeyPair(Source certificate, Source key) {
        if (key == null) {
            var store = new SystemKeyStore();
            return new LastValid<>(() -> List.of(SystemKeyStore.version()), _ -> store.load());
        }

        var chain = new PemFile(certificate);
        return new LastValid<>(() -> List.of(certificate.readPem(), key.readPem()),
                texts -> chain.parse(texts.get(0), pem -> Credentials.keyPair(certificate, pem, key, texts.get(1))));
    }

    /** Rejects a damaged file, whose intact certificates would pass for all of them. */
    private static final class PemFile {
        private final Source file;
        /** Until a complete version has been parsed, a damaged one is accepted: there is nothing better to keep. */
        private boolean complete;

        PemFile(Source file) {
            this.file = file;
        }

        <T> T parse(String pem, Function<String, T> parser) {
            boolean damaged = isCutOff(pem) || Credentials.skipsACertificate(pem);
            if (damaged && complete) {
                throw file.invalid("has a PEM block that is cut off or malformed");
            }

            T value = parser.apply(pem);
            complete = !damaged;
            return value;
        }
    }

    private static boolean isCutOff(String pem) {
        boolean inBlock = false;
        for (String line : pem.lines().toList()) {
            if (line.startsWith("-----BEGIN")) {
                inBlock = true;
            }
            if (line.contains("-----END ") && line.strip().endsWith("-----")) {
                inBlock = false;
            }
        }

        String lastLine = pem.substring(pem.lastIndexOf('\n') + 1);
        boolean cutInBeginLine = !lastLine.isEmpty() && "-----BEGIN".startsWith(lastLine);
        return inBlock || cutInBeginLine;
    }
}
