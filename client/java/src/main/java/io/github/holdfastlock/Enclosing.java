package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.URLDecoder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/**
 * The grants of one key that the "holdfast lock" processes around this program hold. The program would time out on
 * them, take that for another machine's run, and do nothing. So its acquire is refused (enclosing-lock).
 */
final class Enclosing {
    private static final String ENTRIES = System.getenv("_HOLDFAST_LOCKS");

    private final Key key;
    /** The owner of each token. Tokens repeat across clusters; the random owner does not. */
    private final Map<Long, Long> owners = new HashMap<>();

    private Enclosing(Key key) {
        this.key = key;
    }

    /** Returns the grants of the key whose holders may be waiting for this process, or null if there are none. */
    static Enclosing of(Key key) {
        if (ENTRIES == null) {
            return null;
        }

        var enclosing = new Enclosing(key);
        for (String entry : ENTRIES.split("\\s+")) {
            enclosing.add(entry);
        }
        return enclosing.owners.isEmpty() ? null : enclosing;
    }

    private void add(String entry) {
        try {
            var fields = new HashMap<String, String>();
            for (String field : entry.split("&")) {
                int equals = field.indexOf('=');
                String name = field.substring(0, Math.max(equals, 0));
                fields.put(name, URLDecoder.decode(field.substring(equals + 1), UTF_8));
            }

            if (key.text().equals(fields.get("key")) && !detachedFrom(fields.getOrDefault("process", ""))) {
                owners.put(Long.parseUnsignedLong(fields.get("token")), Long.parseUnsignedLong(fields.get("owner")));
            }
        } catch (IllegalArgumentException e) {
            // A malformed entry is skipped.
        }
    }

    /** Reports whether this process is known not to descend from PID@NAMESPACE, as a job whose parent has exited. */
    private static boolean detachedFrom(String process) {
        String namespace;
        try {
            namespace = "@" + Files.readSymbolicLink(Path.of("/proc/self/ns/pid"));
        } catch (IOException | UnsupportedOperationException e) {
            return false;
        }
        if (!process.endsWith(namespace)) {
            return false;
        }

        String ancestor = process.substring(0, process.length() - namespace.length());
        Optional<ProcessHandle> parent = ProcessHandle.current().parent();
        while (parent.isPresent() && !ancestor.equals(Long.toString(parent.get().pid()))) {
            if (parent.get().pid() == 1) {
                return true;
            }
            parent = parent.get().parent();
        }
        return false;
    }

    /** Asks for the holders, because a grant in the environment may have ended or belong to another cluster. */
    Call listing(Engine engine, long until) {
        long oldest = owners.keySet().stream().min(Long::compareUnsigned).orElseThrow();
        return new Call(engine, until, SECOND, (session, owner) -> {
            session.requireVersion2("listing holders");
            return Frame.holders(owner, key, 0, 0, oldest - 1);
        });
    }

    /** Throws if the grants on the page alone leave no room for an acquire with this limit, an unsigned number. */
    void requireRoom(Reply.Page page, int limit) {
        List<Holder> parents = new ArrayList<>();
        for (int i = 0; i < page.holders().size(); i++) {
            Holder holder = page.holders().get(i);
            boolean encloses = page.owners().get(i).equals(owners.get(holder.token()));
            if (encloses && !holder.released()) { // a delayed release ends without waiting for this process
                parents.add(holder);
            }
        }

        boolean fillOwnLimit = Integer.compareUnsigned(parents.size(), limit) >= 0;
        if (fillOwnLimit || parents.stream().anyMatch(parent -> parents.size() >= parent.limit())) {
            throw new RefusedException("a parent \"holdfast lock\" holds this key until this program exits; "
                    + "remove one of the two locks, or use another key", 0);
        }
    }
}
