package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;
import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.URLDecoder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * The grants of one key that the "holdfast lock" processes around this program hold. The program would time out on
 * them, take that for another machine's run, and do nothing. So its acquire is refused (enclosing-lock).
 */
final class Enclosing {
    private static final String ENTRIES = System.getenv("_HOLDFAST_LOCKS");
    /** The name of the process through which "holdfast lock" runs its job. */
    private static final String WATCHDOG = "job-watchdog";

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
        } catch (IllegalArgumentException _) {
            // A malformed entry is skipped.
        }
    }

    /** Reports whether the wrapper, as PID@NAMESPACE, is known not to wait for this process. */
    private static boolean detachedFrom(String wrapperId) {
        try {
            String namespace = "@" + Files.readSymbolicLink(Path.of("/proc/self/ns/pid"));
            if (!wrapperId.endsWith(namespace)) {
                return false;
            }

            long wrapperPid = Long.parseLong(wrapperId.substring(0, wrapperId.length() - namespace.length()));
            List<Stat> adopted = new ArrayList<>(); // a daemon is an orphan, and therefore the child of a watchdog
            Stat child = Stat.read(ProcessHandle.current().pid());
            while (child.parent != wrapperPid) {
                if (child.parent <= 1) {
                    return true;
                }
                Stat parent = Stat.read(child.parent);
                if (parent.name.equals(WATCHDOG)) {
                    adopted.add(child);
                }
                child = parent;
            }

            Stat wrapper = Stat.read(wrapperPid);
            return adopted.stream().anyMatch(wrapper::wasLeftBy);
        } catch (IOException | UnsupportedOperationException | IndexOutOfBoundsException _) {
            return false; // without Linux's /proc, it cannot be known
        }
    }

    /** A part of /proc/PID/stat. */
    private record Stat(String name, long parent, long session, boolean ignoresHangup) {
        static Stat read(long pid) throws IOException {
            String text = Files.readString(Path.of("/proc/" + pid + "/stat"), ISO_8859_1);
            int nameEnd = text.lastIndexOf(')');
            String[] fields = text.substring(nameEnd + 2).split(" ");
            long ignoredSignals = Long.parseUnsignedLong(fields[30]);
            return new Stat(text.substring(text.indexOf('(') + 1, nameEnd), Long.parseLong(fields[1]),
                    Long.parseLong(fields[3]), (ignoredSignals & 1) != 0);
        }

        boolean wasLeftBy(Stat descendant) {
            return descendant.session != session || (descendant.ignoresHangup && !ignoresHangup);
        }
    }

    /** Asks for the holders, because a grant in the environment may have ended or belong to another cluster. */
    Call listing(Engine engine, long until) {
        long oldest = owners.keySet().stream().min(Long::compareUnsigned).orElseThrow();
        return new Call(engine, until, SECOND, owner -> Frame.holders(owner, key, 0, 0, oldest - 1));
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
                    + "remove one of the two locks, or start a service with \"setsid -f\"", 0);
        }
    }
}
