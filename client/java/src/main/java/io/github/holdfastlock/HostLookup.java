package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.LinkedHashMap;
import java.util.Objects;
import java.util.SequencedMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.LongSupplier;

/**
 * Looks up one host, and bypasses the JVM's cache on request.
 *
 * <p>By default the JVM keeps an answer for 30 s, which is twice the default lease, and a failure for 10 s. Only
 * JVM-wide settings change that. But its cache distinguishes letter case and DNS does not, so a lookup of a
 * <em>variant</em>, which is the name in other letter cases, reaches DNS.
 *
 * <p>Invariant: an answer from the cache never replaces a later one. The cache returns the same InetAddress objects
 * each time, so their identity reveals such an answer, whatever lifetime the cache has been given.
 */
final class HostLookup {
    /** The time to use each variant once. By then the JVM's default cache has dropped the first. */
    private static final long ROTATION = 31 * SECOND;
    /** Limits the additional entries in the JVM's cache, and with ROTATION the rate to one lookup a second. */
    private static final int MAX_VARIANTS = 31;
    private static final int MAX_VARIED_LETTERS = 30;
    /** For how long a new result for the configured spelling makes a variant needless. */
    private static final long FRESH_FOR = SECOND;
    private static final int MAX_HOSTS = 1024;
    /** All clients share the JVM's cache, so they share what is known about it. The least recently used is first. */
    private static final SequencedMap<String, HostLookup> SHARED = new LinkedHashMap<>(16, 0.75f, true);

    private final String host;
    private final NameService service;
    private final LongSupplier clock;
    private final Spelling configured;
    private final Spelling[] variants;

    /** The latest answer for any spelling, or null if the name does not resolve. */
    private InetAddress[] latest;
    /** Why the configured spelling does not resolve, or null. */
    private String failure;
    private int nextVariant;
    /** Is NEVER while a variant is being looked up, so that only one thread does that. */
    private long nextVariantAt = PAST;

    /** A resolver behind a cache. Both methods may block. */
    interface NameService {
        InetAddress[] lookUp(String host) throws UnknownHostException;

        /** Reports whether the answer for a variant of the host may stand for that of the host. */
        boolean allowsVariants(String host);
    }

    /** One key of the JVM's cache. */
    private final class Spelling {
        private final String text;
        private InetAddress[] previous;

        Spelling(String text) {
            this.text = text;
        }

        /** Notes its answer, and reports whether that is new, as opposed to repeated by the cache. */
        boolean recordAnswer(InetAddress[] answer) {
            boolean isNew = previous == null || !sameObjects(answer, previous);
            previous = answer;
            return isNew;
        }
    }

    HostLookup(String host, NameService service, LongSupplier clock) {
        this.host = host;
        this.service = service;
        this.clock = clock;
        configured = new Spelling(host);
        variants = chooseVariants();
    }

    /** Returns the instance that uses the JVM's resolver. This may block. */
    static synchronized HostLookup shared(String host) {
        HostLookup lookup = SHARED.get(host);
        if (lookup == null) {
            lookup = new HostLookup(host, new JvmNameService(), Clock::now);
            SHARED.put(host, lookup);
        }

        if (SHARED.size() > MAX_HOSTS) {
            SHARED.pollFirstEntry();
        }
        return lookup;
    }

    /** Returns the latest addresses. A caller asks to bypass the cache once they have failed. This may block. */
    InetAddress[] addresses(boolean bypassCache) throws UnknownHostException {
        InetAddress[] before;
        Spelling variant;
        synchronized (this) {
            // The configured spelling always comes first. So if its answer is new, the JVM has obtained that since
            // the previous call, and it is no older than any variant's.
            refreshConfigured();

            boolean wantsVariant = bypassCache || failure != null;
            boolean variantIsDue = variants.length > 0 && clock.getAsLong() >= nextVariantAt;
            if (!wantsVariant || !variantIsDue) {
                return latestOrThrow();
            }

            before = latest;
            variant = variants[nextVariant];
            nextVariantAt = NEVER;
        }

        // DNS may be silent. Without the monitor, other clients still get the cached answer meanwhile.
        InetAddress[] answer = null;
        try {
            answer = service.lookUp(variant.text);
        } catch (UnknownHostException _) {
            // Only a failure of the configured spelling is reported.
        } finally {
            variantEnded(variant, answer, before);
        }
        return latestOrThrow();
    }

    private synchronized InetAddress[] latestOrThrow() throws UnknownHostException {
        if (latest == null) {
            throw new UnknownHostException(failure);
        }
        return latest;
    }

    private void refreshConfigured() {
        try {
            InetAddress[] answer = service.lookUp(host);
            boolean isNew = configured.recordAnswer(answer);
            if (isNew) {
                latest = answer;
                postponeVariant(FRESH_FOR);
            }
            failure = null;
        } catch (UnknownHostException e) {
            // A repeated failure may come from the cache, so only the first one overrides a variant's answer.
            if (failure == null) {
                latest = null;
                configured.previous = null;
                postponeVariant(FRESH_FOR);
            }
            failure = Objects.toString(e.getMessage(), host);
        }
    }

    /** Takes a variant's answer, or null after a failure, unless another result has come since its lookup began. */
    private synchronized void variantEnded(Spelling variant, InetAddress[] answer, InetAddress[] before) {
        nextVariant = (nextVariant + 1) % variants.length;
        nextVariantAt = PAST; // the clock can fail in a shortage, which must not leave this at NEVER
        postponeVariant(ROTATION / variants.length);

        boolean isNew = answer != null && variant.recordAnswer(answer);
        // On its own a variant's failure proves nothing, because a DNS server may be case-sensitive after all.
        boolean bothFail = answer == null && failure != null;
        boolean overtaken = latest != before;
        if (!overtaken && (isNew || bothFail)) {
            latest = answer;
        }
    }

    private void postponeVariant(long pause) {
        nextVariantAt = Math.max(nextVariantAt, clock.getAsLong() + pause);
    }

    private Spelling[] chooseVariants() {
        long letters = host.chars().filter(Character::isLetter).count();
        boolean isIp = letters == 0 || host.contains(":");
        if (isIp || !service.allowsVariants(host)) {
            return new Spelling[0];
        }

        // Start at random, so that copies of this class in other class loaders seldom use the same variants.
        int possible = (1 << Math.min(letters, MAX_VARIED_LETTERS)) - 1;
        int first = ThreadLocalRandom.current().nextInt(possible);
        var chosen = new Spelling[Math.min(possible, MAX_VARIANTS)];
        for (int i = 0; i < chosen.length; i++) {
            chosen[i] = new Spelling(swapCase(1 + (first + i) % possible));
        }
        return chosen;
    }

    /** Returns the host with the case of its nth letter swapped if bit n of the mask is set. */
    private String swapCase(int mask) {
        var swapped = new StringBuilder();
        int remaining = mask;
        for (char c : host.toCharArray()) {
            char other = Character.isUpperCase(c) ? Character.toLowerCase(c) : Character.toUpperCase(c);
            swapped.append((remaining & 1) == 1 ? other : c);
            if (Character.isLetter(c)) {
                remaining >>= 1;
            }
        }
        return swapped.toString();
    }

    private static boolean sameObjects(InetAddress[] first, InetAddress[] second) {
        boolean same = first.length == second.length;
        for (int i = 0; same && i < first.length; i++) {
            same = first[i] == second[i];
        }
        return same;
    }
}
