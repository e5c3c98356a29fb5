package io.github.holdfastlock;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class InputTest {
    private static final Path GOLDEN = Node.PROJECT.resolve("../../wire/testdata/golden");

    @Test
    void endpointsAreAcceptedAsPeopleWriteThem() {
        assertEquals("[a:7420, b.example:1, 10.0.0.1:7420, [::1]:7420, [fd00::2]:9, localhost:7430]",
                Endpoint.parseAll(" a, TCP://b.example:1// 10.0.0.1\n::1,[fd00::2]:9,,:7430 a:7420").toString());
        for (String bad : List.of("", "http://a", "a:0", "a:65536", "a:", "7420", "10.0.0.256", "::1:7420", "[a]:1")) {
            assertThrows(IllegalArgumentException.class, () -> Endpoint.parseAll(bad), bad);
        }
    }

    @Test
    void durationsAreThoseOfTheCommand() {
        Map.of("3", 3000, ".5", 500, "500ms", 500, "1m30s", 90_000, " 2 Sec ", 2000).forEach(
                (text, millis) -> assertEquals(Duration.ofMillis(millis), Environment.duration(text)));
        for (String bad : List.of(" ", "-1", "1,5", "1M", "1m30", "x1s", "1 fortnight")) {
            assertThrows(IllegalArgumentException.class, () -> Environment.duration(bad), bad);
        }
    }

    @Test
    void loneSurrogatesAreRejected() {
        assertEquals(4, Key.of("\ud83d\udd12").bytes().length);
        for (String bad : List.of("\ud83d", "a\udd12", "\udd12\ud83d", "\ud83da")) {
            Node.fails(IllegalArgumentException.class, "lone surrogate", () -> Key.of(bad));
            Node.fails(IllegalArgumentException.class, "lone surrogate", () -> LockOptions.defaults().withValue(bad));
        }
    }

    @Test
    void optionsOutOfRangeAreRejected() {
        var options = LockOptions.defaults();
        Node.fails(IllegalArgumentException.class, "wait", () -> options.withWait(Duration.ofSeconds(Long.MAX_VALUE)));
        Node.fails(IllegalArgumentException.class, "lease 0.999 s", () -> options.withLease(Duration.ofMillis(999)));
        Node.fails(IllegalArgumentException.class, "limit", () -> options.withLimit(0));
        Node.fails(IllegalArgumentException.class, "grace", options.withGrace(Duration.ofSeconds(8))::validated);
    }

    @Test
    void goldenRepliesDecodeOnlyWhenComplete() throws IOException {
        try (var files = Files.list(GOLDEN)) {
            // Only a hello of version 1 is answered with reply_hello.
            List<Path> replies = files.filter(file -> file.getFileName().toString().startsWith("reply_"))
                    .filter(file -> !file.endsWith("reply_hello.hex")).toList();
            assertFalse(replies.isEmpty());
            for (Path file : replies) {
                byte[] frame = golden(file);
                for (int length = 0; length < frame.length; length++) {
                    assertNull(Wire.decode(ByteBuffer.wrap(frame, 0, length)), file.toString());
                }
                var whole = ByteBuffer.wrap(frame);
                assertEquals(frame[0], Wire.decode(whole).op());
                assertFalse(whole.hasRemaining());
            }
        }
    }

    @Test
    void theRequestsOfJobsMatchTheGoldenFrames() throws IOException {
        Key key = Key.of("jobs/ä");
        long token = 0x000a_0b0c_0d0e_0f10L;
        LockOptions options = LockOptions.defaults().withValue("v").forOnce(Duration.ofMinutes(10));
        assertEquals(ByteBuffer.wrap(golden(GOLDEN.resolve("request_run.hex"))),
                Frame.run(0x0102_0304_0506_0708L, key, options, 60, 3_600_000, 2570).bytes);

        // This client sends no delay with a success, and a function has no exit code.
        ByteBuffer success = ByteBuffer.wrap(golden(GOLDEN.resolve("request_success.hex"))).putInt(1, 0);
        assertEquals(success, Frame.success(0x0a0a, key, token, 600_000, 300_000, 2570).bytes);
        ByteBuffer report = ByteBuffer.wrap(golden(GOLDEN.resolve("request_report.hex"))).put(23, (byte) 0);
        assertEquals(report, Frame.report(0x0a0a, key, token, 300_000, Outcome.FAILED).bytes);
    }

    private static byte[] golden(Path file) throws IOException {
        return HexFormat.of().parseHex(Files.readString(file).replaceAll("#.*|\\s", ""));
    }

    @Test
    void theDefaultWaitOfOnceOutlastsThreeRunsThatHang() {
        var options = LockOptions.defaults().withLease(Duration.ofMinutes(1));
        Map.of(options, 60, options.atMost(Duration.ofMinutes(15)), 60, options.atMost(Duration.ofHours(1)), 183,
                options.atMost(Duration.ofSeconds(Long.MAX_VALUE)), 24 * 60, options.withWait(Duration.ZERO), 0,
                options.withLease(Duration.ofHours(2)), 60)
                .forEach((given, minutes) -> assertEquals(Duration.ofMinutes(minutes).toNanos(),
                        given.forOnce(Duration.ofSeconds(1)).waitNanos()));
    }

    @Test
    void invalidPagesAreRejected() {
        for (String page : List.of("", "{}", "[{}]", "[1]", "[", "[]x", "[\"\\u12", "[".repeat(9000))) {
            var frame = ByteBuffer.wrap(("O" + "1".repeat(32) + page + "\n").getBytes(UTF_8));
            assertThrows(Wire.InvalidReply.class, () -> Wire.decode(frame));
        }
    }
}
