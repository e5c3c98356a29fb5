package io.github.holdfastlock;

import java.io.ByteArrayInputStream;
import java.io.FileInputStream;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.util.Base64;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;

/** The client certificates in javax.net.ssl.keyStore, which JSSE itself reads only for its default context. */
final class SystemKeyStore {
    private static final String PROPERTY = "javax.net.ssl.keyStore";

    private boolean loadedBefore;

    /** Returns a text that changes when the file changes, or becomes readable. */
    static String version() {
        try {
            return Base64.getEncoder().encodeToString(read());
        } catch (IOException _) {
            return "";
        }
    }

    /**
     * Returns null if there has never been a usable store. That is no error, because the store may be meant for other
     * servers. If the store has become unusable, this throws, so that the caller keeps the last valid one.
     */
    KeyManager[] load() {
        String path = System.getProperty(PROPERTY, "");
        if (path.isEmpty()) {
            return null;
        }

        String type = System.getProperty(PROPERTY + "Type", KeyStore.getDefaultType());
        String provider = System.getProperty(PROPERTY + "Provider", "");
        char[] password = System.getProperty(PROPERTY + "Password", "").toCharArray();

        try {
            // As in JSSE, NONE names a store without a file, and a PKCS #11 token has no password for each key.
            KeyStore store = provider.isEmpty() ? KeyStore.getInstance(type) : KeyStore.getInstance(type, provider);
            var contents = "NONE".equals(path) ? null : new ByteArrayInputStream(read());
            char[] keyPassword = "PKCS11".equalsIgnoreCase(type) ? null : password;
            store.load(contents, password);

            var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
            factory.init(store, keyPassword);
            loadedBefore = true;
            return factory.getKeyManagers();
        } catch (GeneralSecurityException | IOException e) {
            String problem = PROPERTY + ": cannot load " + Text.quote(path) + ": " + e.getMessage();
            if (loadedBefore) {
                throw new IllegalArgumentException(problem, e);
            }

            Workers.logNow(Level.WARNING, problem
                    + "; connecting without a client certificate. Check the path and " + PROPERTY + "Password", null);
            return null;
        }
    }

    private static byte[] read() throws IOException {
        try (var in = new FileInputStream(System.getProperty(PROPERTY, ""))) {
            return in.readAllBytes();
        }
    }
}
