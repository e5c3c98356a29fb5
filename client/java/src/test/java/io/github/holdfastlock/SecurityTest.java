package io.github.holdfastlock;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Tag("server")
@Timeout(120)
class SecurityTest {
    private static Path dir;
    private static Node node;
    private static String secret;

    @BeforeAll
    static void startNode(@TempDir Path temporary) throws Exception {
        dir = temporary;
        Node.run(new ProcessBuilder(Node.BINARY, "certs", file(""), "--peers", "n1=127.0.0.1", "--clients", "dev"));
        secret = "hf_correct horse battery staple";
        byte[] hash = MessageDigest.getInstance("SHA-256").digest(secret.getBytes(UTF_8));
        Files.writeString(dir.resolve("access.yaml"), "clients:\n  dev: {acquire: dev/}\n"
                + "  billing: {acquire: billing/, secrets: \"sha256:" + HexFormat.of().formatHex(hash) + "\"}\n");
        node = new Node("--client-tls-cert", file("n1.pem"), "--client-tls-key", file("n1-key.pem"),
                "--client-tls-ca", file("ca.pem"), "--access-file", file("access.yaml"));
    }

    @AfterAll
    static void stopNode() {
        node.close();
    }

    private static String file(String name) {
        return dir.resolve(name).toString();
    }

    /** Returns a builder with working variables, changed by pairs of name and value. */
    private static ClientBuilder with(String... changes) {
        var variables = new HashMap<>(Map.of("HOME", file(""), "HOLDFAST_ENDPOINTS", "tcp://" + node.endpoint + "/\r\n",
                "HOLDFAST_TLS_CA", "~/ca.pem", "HOLDFAST_TLS_CERT", file("dev.pem"),
                "HOLDFAST_TLS_KEY", file("dev-key.pem"), "HOLDFAST_CONNECT_TIMEOUT", "20 sec"));
        for (int i = 0; i < changes.length; i += 2) {
            variables.put("HOLDFAST_" + changes[i], changes[i + 1]);
        }
        return HoldfastClient.builder().fromEnvironment(variables);
    }

    @Test
    void aCertificateIsAnIdentity() throws Exception {
        try (var client = with().connect()) {
            var options = LockOptions.defaults().shared().withValue("v".repeat(1024));
            IntStream.range(0, 200).mapToObj(_ -> client.lockAsync("dev/a", options)).toList()
                    .forEach(CompletableFuture::join);
            assertEquals(200, client.holders("dev/a").list().size()); // many TLS records in both directions
            assertEquals(9, assertThrows(RefusedException.class, () -> client.lock("billing/a")).code());
        }
    }

    @Test
    void aKeyInTheOlderFormatOfOpenSslWorks() throws Exception {
        byte[] pkcs8 = Base64.getMimeDecoder().decode(
                Files.readString(dir.resolve("dev-key.pem")).replaceAll("-----.*-----", ""));
        byte[] sec1 = Arrays.copyOfRange(pkcs8, 29, pkcs8.length); // what follows the header of a P-256 key
        Files.writeString(dir.resolve("sec1.pem"), "-----BEGIN EC PRIVATE KEY-----\r\n"
                + Base64.getMimeEncoder().encodeToString(sec1) + "\r\n-----END EC PRIVATE KEY-----\r\n");
        try (var client = with("TLS_KEY", file("sec1.pem")).connect()) {
            client.lock("dev/sec1").close();
        }
    }

    @Test
    void oneFileWorksForAllSettingsWithAByteOrderMarkBeforeEachPart() throws Exception {
        var text = new StringBuilder();
        for (String name : List.of("dev.pem", "dev-key.pem", "ca.pem")) {
            text.append('\ufeff').append(Files.readString(dir.resolve(name)).replace("\n", "\r\n"));
        }
        String all = Files.writeString(dir.resolve("all.pem"), text).toString();
        try (var client = with("TLS_CA", all, "TLS_CERT", all, "TLS_KEY", all).connect()) {
            client.lock("dev/all").close();
        }
    }

    @Test
    void theRefusalOfDerNamesTheConversion() throws Exception {
        for (var setting : Map.of("TLS_CA", "ca.pem", "TLS_CERT", "dev.pem", "TLS_KEY", "dev-key.pem").entrySet()) {
            String base64 = Files.readString(dir.resolve(setting.getValue())).replaceAll("-----.*-----", "");
            Path der = Files.write(dir.resolve("file.der"), Base64.getMimeDecoder().decode(base64));
            Node.fails(IllegalArgumentException.class, "openssl x509 -inform DER",
                    with(setting.getKey(), der.toString())::build);
        }
    }

    @Test
    void everyKindOfKeyWorksFromPemAndFromTheKeyStoreOfTheJvm() throws Exception {
        for (String kind : List.of("ed25519", "rsa:2048", "ec -pkeyopt ec_paramgen_curve:P-384")) {
            Node.run(new ProcessBuilder("sh", "-ec", "openssl req -x509 -newkey " + kind + " -nodes -keyout k.pem"
                    + " -out c.pem -subj /CN=dev -CA ca.pem -CAkey ca-key.pem;"
                    + " openssl pkcs12 -export -in c.pem -inkey k.pem -out store.p12 -passout pass:changeit")
                    .directory(dir.toFile()));
            try (var client = with("TLS_CERT", file("c.pem"), "TLS_KEY", file("k.pem")).connect()) {
                client.lock("dev/pem").close();
            }
            System.setProperty("javax.net.ssl.keyStore", file("store.p12"));
            try (var warnings = new Warnings()) {
                with("TLS_CERT", "", "TLS_KEY", "").build().close();
                assertEquals(1, warnings.count("keyStorePassword"));
                System.setProperty("javax.net.ssl.keyStorePassword", "changeit");
                try (var client = with("TLS_CERT", "", "TLS_KEY", "").connect()) {
                    client.lock("dev/store").close();
                }
                try (var client = with("TLS_CERT", "", "TLS_KEY", "").build()) {
                    Files.delete(dir.resolve("store.p12"));
                    client.lock("dev/store").close();
                    assertEquals(1, warnings.count("last valid"));
                }
            } finally {
                System.clearProperty("javax.net.ssl.keyStore");
                System.clearProperty("javax.net.ssl.keyStorePassword");
            }
        }
    }

    @Test
    void aSecretFileIsReadAgain() throws Exception {
        Path file = Files.writeString(dir.resolve("secret"), "hf_wrong\n");
        try (var client = with("SECRET_FILE", file.toString()).build()) {
            var refusal = Node.fails(RefusedException.class, "code 10", () -> client.lock("billing/b"));
            assertFalse(refusal.getMessage().contains("hf_wrong"));
            Files.writeString(file, "\ufeff" + secret + "\r\n");
            client.lock("billing/b").close();
        }
        try (var client = with("SECRET_FILE", file.toString()).build()) {
            Files.delete(file);
            client.lock("billing/b").close();
        }
    }

    @Test
    void unusableFilesAreKeptWithOneWarningUntilTheyAreValidAgain() throws Exception {
        List<Path> paths = List.of(copy("ca.pem"), copy("dev.pem"), copy("dev-key.pem"));
        var sources = paths.stream().map(path -> new Credentials.Source("tls", path)).toList();
        var files = new TlsFiles(sources.get(0), sources.get(1), sources.get(2));
        Config.Tls valid = files.load();
        for (Path path : paths) {
            String pem = Files.readString(path);
            String half = pem.substring(0, pem.length() / 2);
            String subtle = pem.contains("PRIVATE") ? Files.readString(dir.resolve("n1-key.pem")) : pem + half;
            for (String damaged : List.of("", "garbage", half, subtle)) {
                try (var warnings = new Warnings()) {
                    Files.writeString(path, damaged);
                    assertSame(valid.context(), files.load().context());
                    Files.delete(path);
                    assertSame(valid.context(), files.load().context());
                    assertEquals(1, warnings.count("last valid"));
                    assertEquals(1, warnings.count(path.toString()));
                }
                Files.writeString(path, pem);
                assertEquals(valid, files.load());
            }
        }
    }

    @Test
    void aValidCaFileTakesEffectBesideABrokenKeyWhichTheErrorNames() throws Exception {
        Path ca = copy("ca.pem");
        Path key = copy("dev-key.pem");
        try (var client = with("TLS_CA", ca.toString(), "TLS_KEY", key.toString()).build()) {
            Files.delete(key);
            Files.writeString(ca, Files.readString(dir.resolve("dev.pem")));
            Node.fails(UnavailableException.class, key.toString(), () -> client.lock("dev/kept"));
            Files.writeString(ca, Files.readString(dir.resolve("ca.pem")));
            client.lock("dev/kept").close();
        }
    }

    @Test
    void aBundleThatIsCutOffFromTheStartWorks() throws Exception {
        Path ca = copy("ca.pem");
        Files.writeString(ca, Files.readString(ca) + "-----BEGIN CERTIFICATE-----\nMIIB");
        with("TLS_CA", ca.toString()).connect().close();
    }

    @Test
    void aDamagedBundleReplacesOnlyADamagedOne() throws Exception {
        Path ca = copy("ca.pem");
        String pem = Files.readString(ca);
        String half = pem.substring(0, pem.length() / 2);
        for (String damaged : List.of(pem + "-", pem + "-----BEG", pem + half, half + pem, half + "\n" + pem,
                pem.replaceFirst("MII", "M!I") + pem)) {
            Files.writeString(ca, damaged);
            var files = new TlsFiles(new Credentials.Source("tls", ca), null, null);
            assertFalse(takesEffect(files, ca, ""));
            assertTrue(takesEffect(files, ca, pem + damaged), damaged);
            assertTrue(takesEffect(files, ca, pem));
            assertFalse(takesEffect(files, ca, damaged), damaged);
        }
    }

    @Test
    void anUntidyBundleTakesEffect() throws Exception {
        Path ca = copy("ca.pem");
        String pem = Files.readString(ca);
        var files = new TlsFiles(new Credentials.Source("tls", ca), null, null);
        for (String untidy : List.of(pem.strip(), pem.strip() + pem, pem.replace("\n", " \r\n"), pem + "-----\n",
                pem.replaceAll("(?m)^", "# ") + pem, pem.replace("\n", " "), pem.repeat(200))) {
            assertTrue(takesEffect(files, ca, untidy), untidy);
        }
    }

    private static boolean takesEffect(TlsFiles files, Path path, String text) throws IOException {
        Config.Tls before = files.load();
        Files.writeString(path, text);
        return files.load().context() != before.context();
    }

    @Test
    void buildingAClientReadsAFileOnlyOnceBecauseItMayBeAPipe() throws Exception {
        Node.run(new ProcessBuilder("mkfifo", file("pipe")));
        Process writer = new ProcessBuilder("cp", file("ca.pem"), file("pipe")).start();
        try {
            assertTimeoutPreemptively(Duration.ofMinutes(1), () -> with("TLS_CA", file("pipe")).build().close());
        } finally {
            writer.destroy();
        }
    }

    private static Path copy(String name) throws IOException {
        return Files.copy(dir.resolve(name), Files.createTempDirectory(dir, "copy").resolve(name));
    }

    @Test
    void codeWinsOverVariables() throws Exception {
        try (var client = with("SECRET_FILE", "missing", "ENDPOINTS", "http://x", "CLUSTER_NAME", "other")
                .secret(secret + "\n").endpoints(node.endpoint).clusterName("").connect()) {
            client.lock("billing/c").close();
        }
    }

    @Test
    void failedConnectionsAreExplained() {
        Node.fails(WrongClusterException.class, "not to cluster \"other\"", with("CLUSTER_NAME", "other")::connect);
        Node.fails(UnavailableException.class, "TLS failed", with("TLS_CA", "system")::connect);
        Node.fails(UnavailableException.class, "TLS failed", with("TLS_CERT", "", "TLS_KEY", "")::connect);
        Node.fails(RefusedException.class, "TLS", with("TLS_CA", "", "TLS_CERT", "", "TLS_KEY", "")::connect);
    }

    @Test
    void everyErrorNamesItsVariable() {
        for (String[] change : new String[][] {
            {"ENDPOINTS", ""}, {"ENDPOINTS", "a:b"}, {"TLS_CA", ""}, {"TLS_CA", file("dev-key.pem")}, {"TLS_KEY", ""},
            {"TLS_CERT", file("missing")}, {"TLS_KEY", file("n1-key.pem")}, {"TLS_KEY", file("dev.pem")},
            {"SECRET_FILE", file("")}, {"SECRET_FILE", file("access.yaml")}, {"CONNECT_TIMEOUT", "0"},
            {"CONNECT_TIMEOUT", "soon"}, {"CLUSTER_NAME", "n".repeat(256)},
        }) {
            Node.fails(IllegalArgumentException.class, "HOLDFAST_" + change[0], with(change)::build);
        }
    }
}
