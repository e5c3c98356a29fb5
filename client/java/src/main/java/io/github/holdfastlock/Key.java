package io.github.holdfastlock;

import java.util.Arrays;
import java.util.Collection;
import java.util.List;

/** A valid key, as text and as it is sent. */
record Key(String text, byte[] bytes) {
    static Key of(String text) {
        return new Key(text, Text.encode("key", text, 1, 512));
    }

    /** Returns the keys in the order in which every client acquires them: by their UTF-8, unlike String.compareTo. */
    static List<Key> sorted(Collection<String> texts) {
        if (texts.isEmpty()) {
            throw new IllegalArgumentException("keys is empty; pass at least one");
        }

        return texts.stream()
                .distinct()
                .map(Key::of)
                .sorted((a, b) -> Arrays.compareUnsigned(a.bytes, b.bytes))
                .toList();
    }

    @Override
    public String toString() {
        return Text.quote(text);
    }
}
