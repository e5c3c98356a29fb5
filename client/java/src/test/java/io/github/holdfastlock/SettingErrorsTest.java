package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Errors about settings omit secrets, and name the format of a DER file. */
class SettingErrorsTest {
    private static final String SECRET = "hf_SECRET-_" + "a".repeat(35);

    @TempDir
    private Path dir;

    private static void refuses(String message, ClientBuilder builder) {
        Throwable error = Node.fails(IllegalArgumentException.class, message, builder::build);
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            assertFalse(cause.toString().contains("SECRET-"), cause.toString());
        }
    }

    private static ClientBuilder builder() {
        return HoldfastClient.builder().endpoints("unused");
    }

    @Test
    void contentsInPlaceOfAPathAreOmitted() {
        String pem = "x\n-----BEGIN KEY-----\nSECRET-";
        String invalidPath = pem + "\0";
        for (String value : List.of(SECRET, SECRET + " \r\n", '"' + SECRET + '"', "'" + SECRET + "' # prod",
                "/run/" + SECRET, pem, invalidPath, "SECRET-a".repeat(32))) {
            for (String name : List.of("HOLDFAST_SECRET_FILE", "HOLDFAST_TLS_CA")) {
                refuses(name + ": cannot open the file", builder().fromEnvironment(Map.of(name, value)));
            }
        }
        refuses("give the path of a file", builder().secretFile(Path.of(SECRET)));
        refuses("give the path of a file", builder().tls().certificate(Node.PROJECT.resolve("pom.xml"), Path.of(pem)));
    }

    @Test
    void pathsThatResembleSecretsAreReadOrQuoted() throws IOException {
        String lookalike = "hf_" + "a".repeat(43);
        for (String missing : List.of("hf_missing", lookalike + "a", lookalike + "-1", "pdf" + lookalike,
                "my-" + lookalike, "a".repeat(255))) {
            refuses(missing, builder().secretFile(Path.of(missing)));
        }
        Path existing = Files.writeString(dir.resolve("a".repeat(255)), "s");
        assertEquals("s", new Credentials.Source("secretFile", existing).read());
    }

    @Test
    void passwordsInEndpointsAreOmitted() {
        for (String inside : List.of("", ",", ";", " ", "@", "/", ":", "://")) {
            String list = "a,tcp://user:SECRET-" + inside + "SECRET-@b:1,c";
            refuses("\"...@b:1,c\"", HoldfastClient.builder().fromEnvironment(Map.of("HOLDFAST_ENDPOINTS", list)));
        }
    }

    @Test
    void derIsNamed() throws IOException {
        List<String> lines = Files.readAllLines(Node.PROJECT.resolve("../../internal/textfile/testdata/der.txt"));
        for (String line : lines.subList(1, lines.size())) {
            String[] fields = line.split(" ");
            Path file = Files.write(dir.resolve("file"), HexFormat.of().parseHex(fields[0]));
            String command = fields[1];
            String advice = "none".equals(command) ? "is not text" : "openssl " + command + " -inform DER";
            refuses(advice, builder().tls(file));
        }
    }
}
