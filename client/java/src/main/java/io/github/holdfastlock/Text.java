package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.math.BigDecimal;
import java.time.Duration;
import java.util.HexFormat;
import java.util.Objects;
import java.util.concurrent.TimeUnit;

/** Checks the caller's text and durations, and formats them for messages. */
final class Text {
    static final long MAX_DURATION = 24 * 3600 * SECOND;

    private Text() { }

    /** Returns the UTF-8 of one line (valid-text). String.getBytes alone would turn a lone surrogate into "?". */
    static byte[] encode(String name, String text, int shortest, int longest) {
        Objects.requireNonNull(text, name);
        for (int i = 0; i < text.length(); i += Character.charCount(text.codePointAt(i))) {
            int c = text.codePointAt(i);
            if (c == '\n') {
                throw new IllegalArgumentException(name + " must not contain a newline");
            }
            if (c >= Character.MIN_SURROGATE && c <= Character.MAX_SURROGATE) {
                throw new IllegalArgumentException(name + " is not valid Unicode: lone surrogate at index " + i);
            }
        }

        byte[] bytes = text.getBytes(UTF_8);
        if (bytes.length < shortest || bytes.length > longest) {
            throw new IllegalArgumentException(
                    name + " has " + bytes.length + " bytes of UTF-8; use " + shortest + " to " + longest);
        }
        return bytes;
    }

    /** Checks a lease, and rounds it up to whole seconds. */
    static long leaseSeconds(Duration lease) {
        return Math.ceilDiv(nanos("lease", lease, SECOND), SECOND);
    }

    /** Checks the delay of a release. A negative one has passed, and means now. */
    static long delayNanos(Duration delay) {
        boolean passed = Objects.requireNonNull(delay, "delay").isNegative();
        return passed ? 0 : nanos("delay", delay, 0);
    }

    static long nanos(String name, Duration duration, long shortest) {
        long nanos = TimeUnit.NANOSECONDS.convert(Objects.requireNonNull(duration, name));
        if (nanos < shortest || nanos > MAX_DURATION) {
            throw new IllegalArgumentException(
                    name + " " + duration(nanos) + " is out of range; use " + duration(shortest) + " to 24 h");
        }
        return nanos;
    }

    static String duration(long nanos) {
        return BigDecimal.valueOf(nanos, 9).stripTrailingZeros().toPlainString() + " s";
    }

    /** Quotes text, and escapes what a terminal or a log would interpret. */
    static String quote(String text) {
        var quoted = new StringBuilder("\"");
        for (char c : text.toCharArray()) {
            switch (Character.getType(c)) {
                case Character.CONTROL, Character.FORMAT, Character.LINE_SEPARATOR, Character.PARAGRAPH_SEPARATOR ->
                    quoted.append("\\u").append(HexFormat.of().toHexDigits(c));
                default -> {
                    if (c == '"' || c == '\\') {
                        quoted.append('\\');
                    }
                    quoted.append(c);
                }
            }
        }
        return quoted.append('"').toString();
    }
}
