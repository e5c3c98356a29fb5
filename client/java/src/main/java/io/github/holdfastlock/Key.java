package io.github.holdfastlock;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Arrays;
import java.util.Collection;
import java.util.List;

/** A valid key, as text and as it is sent. */
record Key(String text, byte[] bytes) {
    static Key of(String text) {
        return new Key(text, Text.encode("key", text, 1, 512));
    }

    /** Returns the key of a job under once, to which the leader appends ".holdfast-once" for the job's marker. */
    static Key ofOnce(String text) {
        return new Key(text, Text.encode("key", text, 1, 498));
    }

    /** Gives the order in which every client acquires keys: by their UTF-8, unlike String.compareTo. */
    static int compare(String a, String b) {
        return Arrays.compareUnsigned(a.getBytes(UTF_8), b.getBytes(UTF_8));
    }

    /** Returns the keys in the order of {@link #compare}, without duplicates. */
    static List<Key> sorted(Collection<String> texts) {
        if (texts.isEmpty()) {
            throw new IllegalArgumentException("keys is empty; pass at least one");
        }

        return texts.stream()
                .distinct()
                .map(Key::of)
                .sorted((a, b) -> compare(a.text, b.text))
                .toList();
    }

    @Override
    public String toString() {
        return Text.quote(text);
    }
}
