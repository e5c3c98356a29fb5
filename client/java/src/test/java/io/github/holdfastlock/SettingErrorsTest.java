package io.github.holdfastlock;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_16BE;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Errors about settings omit secrets, and say how to convert a file that is not text. */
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
    void aFileThatIsNotUtf8IsRefused() throws IOException {
        for (byte[] bytes : List.of("\ufeffASCII".getBytes(UTF_16LE), "ASCII".getBytes(UTF_16),
                "ASCII".getBytes(UTF_16LE), "ASCII".getBytes(UTF_16BE), "\u00e9".getBytes(ISO_8859_1))) {
            Path file = Files.write(dir.resolve("file"), bytes);
            refuses("is not UTF-8 text; save it as UTF-8", builder().secretFile(file));
            refuses("is not PEM text; save it as UTF-8", builder().tls(file));
        }
    }
}
