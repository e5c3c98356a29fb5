package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.SECOND;

import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Locale;
import java.util.Map;
import java.util.function.Function;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The variables that configure a client. An empty one counts as unset, and every error names its variable. */
record Environment(Map<String, String> variables) {
    /** Returns the parsed value of a variable, or null if it is unset. */
    <T> T get(String name, Function<String, T> parse) {
        String value = variables.getOrDefault(name, "").replaceFirst("[\r\n]+$", "");
        try {
            return value.isEmpty() ? null : parse.apply(value);
        } catch (IllegalArgumentException e) {
            throw new IllegalArgumentException(name + ": " + e.getMessage(), e);
        }
    }

    Credentials.Source file(String name) {
        return get(name, path -> {
            try {
                return new Credentials.Source(name, expandHome(path));
            } catch (InvalidPathException e) { // as for the line breaks of PEM on Windows; its message quotes the path
                throw Credentials.mayBeSecret(path) ? new IllegalArgumentException(Credentials.NEEDS_PATH) : e;
            }
        });
    }

    private Path expandHome(String path) {
        if (!path.startsWith("~/")) {
            return Path.of(path);
        }

        String home = variables.getOrDefault("HOME", System.getProperty("user.home"));
        return Path.of(home, path.substring(2));
    }

    /** Parses a duration as the holdfast command does: "3" for seconds, "500ms", "1m30s" or "2 sec". */
    static Duration duration(String text) {
        String number = "(\\d+\\.?\\d*|\\.\\d+)";
        String rest = text.strip().replaceFirst("^\\+", "");
        String withUnit = rest.matches(number) ? rest + "s" : rest;

        // Each term must start where the previous one ended.
        Matcher term = Pattern.compile("\\G" + number + "\\s*(\\p{L}+)\\s*").matcher(withUnit);
        double nanos = 0;
        while (term.find()) {
            nanos += Double.parseDouble(term.group(1)) * unit(term.group(2));
            if (term.end() == term.regionEnd() && !Double.isNaN(nanos)) {
                return Duration.ofNanos(Math.round(nanos));
            }
        }
        throw new IllegalArgumentException(Text.quote(text) + " is not a duration; write 3, 500ms or 1m30s");
    }

    /** Returns the unit in nanoseconds, or NaN if it is unknown. */
    private static double unit(String name) {
        if ("M".equals(name)) { // it could mean months
            return Double.NaN;
        }

        return switch (name.toLowerCase(Locale.ROOT)) {
            case "ns" -> 1;
            case "us", "\u00b5s", "\u03bcs" -> 1000;
            case "ms", "msec", "msecs", "millisecond", "milliseconds" -> MILLI;
            case "s", "sec", "secs", "second", "seconds" -> SECOND;
            case "m", "min", "mins", "minute", "minutes" -> 60 * SECOND;
            case "h", "hr", "hrs", "hour", "hours" -> 3600 * SECOND;
            case "d", "day", "days" -> 24 * 3600 * SECOND;
            default -> Double.NaN;
        };
    }
}
