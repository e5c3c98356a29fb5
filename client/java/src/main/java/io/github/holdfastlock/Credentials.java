package io.github.holdfastlock;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;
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
import java.util.HexFormat;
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
    static final String ADD_CURVES = "if jlink made the runtime, add the module jdk.crypto.ec";
    static final String NEEDS_PATH = "cannot open the file (name omitted, because it may be a secret); "
            + "give the path of a file, not its contents";

    private static final int MAX_FILE = 1 << 20;
    private static final int MAX_QUOTED_PATH = 255; // bytes; a longer value is more likely a key in base64
    /** A secret may stand in the quotes that "docker --env-file" keeps. A part of a longer name does not count. */
    private static final Pattern GENERATED_SECRET = Pattern.compile("(?<![\\w-])hf_[\\w-]{43}(?![\\w-])");
    private static final String REST_OF_BLOCK = "(?<body>[\\w+/=\\s]+)-----END";

    // The tags of DER.
    private static final int INTEGER = 0x02;
    private static final int OCTET_STRING = 0x04;
    private static final int SEQUENCE = 0x30;

    private Credentials() { }

    /** A file, and the option or variable that names it. */
    record Source(String setting, Path path) {
        /** Returns its text, which may have been saved with a byte-order mark or in UTF-16. */
        String read() {
            byte[] data = readBytes();
            if (data.length > MAX_FILE) {
                throw invalid("is larger than 1 MiB; check the path");
            }

            try {
                String text = charset(data).newDecoder().decode(ByteBuffer.wrap(data)).toString();
                return text.replace("\ufeff", "");
            } catch (CharacterCodingException e) {
                throw invalid(describeBinary(data));
            }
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

    /** Says what a file that is not text has instead, and how to convert it. */
    private static String describeBinary(byte[] data) {
        String start = HexFormat.of().formatHex(data, 0, Math.min(data.length, 16));
        String sequence = "30([0-7].|81..|82....)"; // the tag and the length
        String advice = "is a %s in DER format; make a PEM copy with \"openssl %s -inform DER -in FILE -out COPY\"";

        if (start.matches(sequence + sequence + "(a003|02).*")) { // the version or, in version 1, the serial number
            return advice.formatted("certificate", "x509");
        }
        if (start.matches(sequence + "02010[01].*")) { // the version 0 or 1 of PKCS #1, PKCS #8 or SEC 1
            return advice.formatted("private key", "pkey");
        }
        return "is not text; save it as UTF-8";
    }

    /** Recognizes UTF-16 by its byte-order mark, or by the zero byte of an ASCII character. */
    private static Charset charset(byte[] data) {
        if (data.length < 2) {
            return UTF_8;
        }

        boolean littleEndian = data[0] == (byte) 0xff || data[1] == 0;
        boolean bigEndian = data[0] == (byte) 0xfe || data[0] == 0;
        if (littleEndian) {
            return StandardCharsets.UTF_16LE;
        }
        return bigEndian ? StandardCharsets.UTF_16BE : UTF_8;
    }

    /** Returns a supplier that reads the file each time, so that the secret can be rotated. */
    static Supplier<byte[]> secret(Source file, Supplier<byte[]> withoutFile) {
        if (file == null) {
            return withoutFile;
        }

        var secret = new LastValid<byte[]>(() -> List.of(file.read()),
                texts -> Text.encode(file.setting + ": the secret", texts.get(0).strip(), 1, 255));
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
            throw file.invalid("needs an algorithm that this Java runtime lacks: " + e.getMessage()
                    + "; " + ADD_CURVES);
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
        byte[] message = {1}; // Java 17 verifies no EdDSA signature of an empty message

        signature.initSign(key);
        signature.update(message);
        byte[] proof = signature.sign();

        signature.initVerify(publicKey);
        signature.update(message);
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

    /** Encodes a value with the shortest form of its length. Java 17 rejects any other. */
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
