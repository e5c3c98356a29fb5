package io.github.holdfastlock;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.NoSuchAlgorithmException;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/** Reads and parses the files with secrets, certificates and keys. */
final class Credentials {
    static final String NEEDS_PATH = "cannot open the file (name omitted, because it may be a secret); "
            + "give the path of a file, not its contents";

    private static final int MAX_FILE = 1 << 20;
    private static final int MAX_QUOTED_PATH = 255; // bytes; a longer value is more likely a key in base64
    /** A secret may stand in the quotes that "docker --env-file" keeps. A part of a longer name does not count. */
    private static final Pattern GENERATED_SECRET = Pattern.compile("(?<![\\w-])hf_[\\w-]{43}(?![\\w-])");
    private static final String REST_OF_BLOCK = "(?<body>[\\w+/=\\s]+)-----END";
    private static final String NOT_PEM = "is not PEM text; save it as UTF-8 or, if it is DER, convert it with "
            + "\"openssl x509 -inform DER -in FILE -out COPY\" (for a key, \"openssl pkey\")";

    // The tags of DER.
    private static final int INTEGER = 0x02;
    private static final int OCTET_STRING = 0x04;
    private static final int SEQUENCE = 0x30;

    private Credentials() { }

    /** A file, and the option or variable that names it. */
    record Source(String setting, Path path) {
        String read() {
            return readText("is not UTF-8 text; save it as UTF-8");
        }

        String readPem() {
            return readText(NOT_PEM);
        }

        /** Decodes the file as UTF-8, and drops its byte-order marks. */
        private String readText(String ifBinary) {
            byte[] data = readBytes();
            if (data.length > MAX_FILE) {
                throw invalid("is larger than 1 MiB; check the path");
            }

            String text;
            try {
                text = UTF_8.newDecoder().decode(ByteBuffer.wrap(data)).toString();
            } catch (CharacterCodingException _) {
                throw invalid(ifBinary);
            }
            if (text.contains("\0")) { // UTF-16 without a byte-order mark passes for UTF-8
                throw invalid(ifBinary);
            }
            return text.replace("\ufeff", "");
        }

        private byte[] readBytes() {
            try (InputStream in = Files.newInputStream(path)) {
                return in.readNBytes(MAX_FILE + 1);
            } catch (IOException e) {
                if (mayBeSecret(path.toString()) && !Files.exists(path)) {
                    throw new IllegalArgumentException(setting + ": " + NEEDS_PATH);
                }
                boolean missing = e instanceof NoSuchFileException;
                throw invalid(missing ? "does not exist; check the path" : "cannot be read: " + e);
            }
        }

        IllegalArgumentException invalid(String problem) {
            return new IllegalArgumentException(setting + ": " + Text.quote(path.toString()) + " " + problem);
        }
    }

    /** Reports whether a value that should be a path may be the contents of its file, which errors must not quote. */
    static boolean mayBeSecret(String value) {
        boolean generatedSecret = GENERATED_SECRET.matcher(value).find();
        return generatedSecret || value.contains("-----BEGIN") || value.getBytes(UTF_8).length > MAX_QUOTED_PATH;
    }

    /** Returns a supplier that reads the file each time, so that the secret can be rotated. */
    static Supplier<byte[]> secret(Source file, Supplier<byte[]> withoutFile) {
        if (file == null) {
            return withoutFile;
        }

        var secret = new LastValid<byte[]>(() -> List.of(file.read()),
                texts -> Text.encode(file.setting + ": the secret", texts.getFirst().strip(), 1, 255));
        return () -> secret.load().value();
    }

    static TrustManager[] trust(Source file, String pem) {
        try {
            KeyStore store = emptyStore();
            for (Certificate certificate : certificates(file, pem)) {
                store.setCertificateEntry("ca" + store.size(), certificate);
            }

            var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
            factory.init(store);
            return factory.getTrustManagers();
        } catch (GeneralSecurityException | IOException e) {
            throw file.invalid("cannot be used for TLS: " + e.getMessage());
        }
    }

    static KeyManager[] keyPair(Source file, String pem, Source keyFile, String keyPem) {
        Certificate[] chain = certificates(file, pem);
        PrivateKey key = privateKey(keyFile, keyPem, file, chain[0].getPublicKey());

        try {
            char[] password = "memory".toCharArray();
            KeyStore store = emptyStore();
            store.setKeyEntry("client", key, password, chain);

            var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
            factory.init(store, password);
            return factory.getKeyManagers();
        } catch (GeneralSecurityException | IOException e) {
            throw file.invalid("cannot be used for TLS: " + e.getMessage());
        }
    }

    private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        return store;
    }

    private static Matcher blocks(String type, String pem) {
        return Pattern.compile("-----BEGIN " + type + "-----" + REST_OF_BLOCK).matcher(pem);
    }

    /** Reports whether a line begins a certificate that is too malformed to be found as a block. */
    static boolean skipsACertificate(String pem) {
        return Pattern.compile("(?m)^-----BEGIN CERTIFICATE-----(?!" + REST_OF_BLOCK + ")").matcher(pem).find();
    }

    /** Parses each block alone. CertificateFactory.generateCertificates fails on a file that also has the key. */
    private static Certificate[] certificates(Source file, String pem) {
        var certificates = new ArrayList<Certificate>();
        try {
            Matcher block = blocks("CERTIFICATE", pem);
            while (block.find()) {
                var der = new ByteArrayInputStream(Base64.getMimeDecoder().decode(block.group("body")));
                certificates.add(CertificateFactory.getInstance("X.509").generateCertificate(der));
            }
        } catch (GeneralSecurityException | IllegalArgumentException e) {
            throw file.invalid("contains a corrupt certificate: " + e.getMessage());
        }

        if (certificates.isEmpty()) {
            throw file.invalid("contains no PEM certificate; check the path");
        }
        return certificates.toArray(new Certificate[0]);
    }

    private static PrivateKey privateKey(Source file, String pem, Source certificate, PublicKey publicKey) {
        Matcher block = blocks("(?<legacy>RSA |EC )?PRIVATE KEY", pem);
        if (!block.find()) {
            throw file.invalid("contains no unencrypted PEM private key; check the path, or remove the passphrase");
        }

        try {
            byte[] der = Base64.getMimeDecoder().decode(block.group("body"));
            byte[] pkcs8 = block.group("legacy") == null ? der : toPkcs8(der, publicKey);
            KeyFactory factory = KeyFactory.getInstance(publicKey.getAlgorithm());
            PrivateKey key = factory.generatePrivate(new PKCS8EncodedKeySpec(pkcs8));

            requirePair(key, publicKey);
            return key;
        } catch (NoSuchAlgorithmException e) {
            throw file.invalid("needs an algorithm that this Java runtime lacks: " + e.getMessage());
        } catch (GeneralSecurityException | IllegalArgumentException e) {
            throw file.invalid("is not the key of the certificate in " + Text.quote(certificate.path.toString())
                    + ": " + e.getMessage());
        }
    }

    /** Checks with a signature that the keys belong together. A mismatch would otherwise fail every handshake. */
    private static void requirePair(PrivateKey key, PublicKey publicKey) throws GeneralSecurityException {
        String algorithm = publicKey.getAlgorithm();
        String scheme = Map.of("RSA", "SHA256withRSA", "EC", "SHA256withECDSA").getOrDefault(algorithm, algorithm);
        var signature = Signature.getInstance(scheme);

        signature.initSign(key);
        byte[] proof = signature.sign();

        signature.initVerify(publicKey);
        if (!signature.verify(proof)) {
            throw new GeneralSecurityException("the public keys differ");
        }
    }

    /** Wraps a PKCS #1 or SEC 1 key, which Java cannot read, with the algorithm identifier of its public key. */
    private static byte[] toPkcs8(byte[] key, PublicKey publicKey) {
        // The identifier is the first element of the public key's sequence. It follows that sequence's tag and
        // length, whose first byte counts the further ones if its top bit is set.
        byte[] info = publicKey.getEncoded();
        int furtherLengthBytes = info[1] < 0 ? info[1] & 0x7f : 0;
        int identifierStart = 2 + furtherLengthBytes;
        int identifierSize = 2 + info[identifierStart + 1];

        var fields = new ByteArrayOutputStream();
        fields.writeBytes(der(INTEGER, new byte[1])); // version 0
        fields.write(info, identifierStart, identifierSize);
        fields.writeBytes(der(OCTET_STRING, key));
        return der(SEQUENCE, fields.toByteArray());
    }

    /** Encodes a value with the shortest form of its length, as DER requires. */
    private static byte[] der(int tag, byte[] value) {
        var out = new ByteArrayOutputStream();
        out.write(tag);

        if (value.length > 0xff) {
            out.write(0x82);
            out.write(value.length >> 8);
        } else if (value.length > 0x7f) {
            out.write(0x81);
        }
        out.write(value.length);

        out.writeBytes(value);
        return out.toByteArray();
    }
}
