package io.github.holdfastlock;

import io.github.holdfastlock.Credentials.Source;
import java.security.GeneralSecurityException;
import java.util.List;
import java.util.Objects;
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
            return new LastValid<>(List::of, texts -> null);
        }

        var bundle = new PemFile(ca);
        return new LastValid<>(() -> List.of(bundle.read()), texts -> Credentials.trust(ca, texts.get(0)));
    }

    private static LastValid<KeyManager[]> loadKeyPair(Source certificate, Source key) {
        if (key == null) {
            var store = new SystemKeyStore();
            return new LastValid<>(() -> List.of(SystemKeyStore.version()), texts -> store.load());
        }

        var chain = new PemFile(certificate);
        return new LastValid<>(() -> List.of(chain.read(), key.read()),
                texts -> Credentials.keyPair(certificate, texts.get(0), key, texts.get(1)));
    }

    /** Rejects a partly written file, whose first certificates would pass for all of them. */
    private static final class PemFile {
        private final Source file;
        private boolean readBefore;
        /** Such a file is exempt, because a program may have always run with it. */
        private boolean cutOffAtStart;

        PemFile(Source file) {
            this.file = file;
        }

        String read() {
            String pem = file.read();
            if (!readBefore) {
                cutOffAtStart = isCutOff(pem);
                readBefore = true;
            }

            if (!cutOffAtStart && isCutOff(pem)) {
                throw file.invalid("ends inside a PEM block");
            }
            return pem;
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
        return inBlock;
    }
}
