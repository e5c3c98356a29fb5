package io.github.holdfastlock;

import java.lang.System.Logger.Level;
import java.util.List;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * A value that is loaded from files again at each use, and kept while they are unusable (last-valid-files).
 *
 * @param <T> what the files are parsed into
 */
final class LastValid<T> {
    private final Supplier<List<String>> read;
    private final Function<List<String>, T> parse;
    private List<String> texts;
    private Loaded<T> latest;

    /** The last valid value, and why the files are unusable now, or null if they are valid. */
    record Loaded<T>(T value, String problem) { }

    /** Both functions throw IllegalArgumentException for an unusable file, and so does this first load. */
    LastValid(Supplier<List<String>> read, Function<List<String>, T> parse) {
        this.read = read;
        this.parse = parse;
        texts = read.get();
        latest = new Loaded<>(parse.apply(texts), null);
    }

    /** Returns the last valid value without reading the files. */
    synchronized T value() {
        return latest.value;
    }

    /** Reads the files, and warns if they have become unusable. The value is the same object until they change. */
    Loaded<T> load() {
        boolean wasValid;
        Loaded<T> loaded;
        synchronized (this) {
            wasValid = latest.problem == null;
            reload();
            loaded = latest;
        }

        // A log handler may block, so it runs without the monitor, which other connections need.
        if (wasValid && loaded.problem != null) {
            Workers.logNow(Level.WARNING, loaded.problem, null);
        }
        return loaded;
    }

    private void reload() {
        try {
            List<String> current = read.get();
            T value = current.equals(texts) ? latest.value : parse.apply(current);
            latest = new Loaded<>(value, null);
            texts = current;
        } catch (IllegalArgumentException e) {
            latest = new Loaded<>(latest.value, e.getMessage() + "; using the last valid version");
        }
    }
}
