package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.LinkedHashMap;
import java.util.Map;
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
    /** What a name of four letters has. With fewer, a new address can stay hidden for much of a lease. */
    private static final int ENOUGH_VARIANTS = 15;
    private static final int MAX_VARIED_LETTERS = 30;
    /** For how long a new result for the configured spelling makes a variant needless. */
    private static final long FRESH_FOR = SECOND;
    private static final int MAX_HOSTS = 1024;
    /** All clients share the JVM's cache, so they share what is known about it. The least recently used is first. */
    private static final Map<String, HostLookup> SHARED = new LinkedHashMap<>(16, 0.75f, true);

    private final String host;
    private final NameService service;
    private final LongSupplier clock;
    private final Spelling configured;
    private final Spelling[] variants;

    /** The latest answer for any spelling, or null if the name does not resolve. */
    private InetAddress[] latest;
    private boolean configuredFails;
    private int nextVariant;
    private long nextVariantAt = PAST;

    /** A resolver behind a cache. Both methods may block. */
    interface NameService {
        InetAddress[] lookUp(String host) throws UnknownHostException;

        /** Reports whether every spelling of the host can be expected to have the same addresses. */
        boolean ignoresCase(String host);
    }

    /** One key of the JVM's cache. */
    private final class Spelling {
        private final String text;
        private InetAddress[] previous;

        Spelling(String text) {
            this.text = text;
        }

        /** Looks it up, and reports whether the answer is new. Only a new one becomes the latest. */
        boolean refresh() throws UnknownHostException {
            InetAddress[] answer = service.lookUp(text);
            if (previous != null && sameObjects(answer, previous)) {
                return false;
            }

            previous = answer;
            latest = answer;
            return true;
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
            SHARED.remove(SHARED.keySet().iterator().next());
        }
        return lookup;
    }

    /** Reports whether a cached answer can hide a new address for only about two seconds. */
    boolean canBypassCache() {
        return variants.length >= ENOUGH_VARIANTS;
    }

    /** Returns the latest addresses. A caller asks to bypass the cache once they have failed. This may block. */
    synchronized InetAddress[] addresses(boolean bypassCache) throws UnknownHostException {
        // The configured spelling always comes first. So if its answer is new, the JVM has obtained that since the
        // previous call, and it is no older than any variant's.
        UnknownHostException failure = refreshConfigured();

        boolean wantsVariant = bypassCache || failure != null;
        if (wantsVariant && variants.length > 0 && clock.getAsLong() >= nextVariantAt) {
            refreshVariant();
        }

        if (latest == null) {
            throw failure;
        }
        return latest;
    }

    /** Returns the failure, or null. */
    private UnknownHostException refreshConfigured() {
        try {
            boolean isNew = configured.refresh();
            if (isNew) {
                postponeVariant(FRESH_FOR);
            }
            configuredFails = false;
            return null;
        } catch (UnknownHostException e) {
            // A repeated failure may come from the cache, so only the first one overrides a variant's answer.
            if (!configuredFails) {
                latest = null;
                configured.previous = null;
                postponeVariant(FRESH_FOR);
            }
            configuredFails = true;
            return e;
        }
    }

    private void refreshVariant() {
        try {
            variants[nextVariant].refresh();
        } catch (UnknownHostException e) {
            // On its own this proves nothing, because a DNS server may be case-sensitive after all.
            if (configuredFails) {
                latest = null;
            }
        }

        nextVariant = (nextVariant + 1) % variants.length;
        postponeVariant(ROTATION / variants.length);
    }

    private void postponeVariant(long pause) {
        nextVariantAt = Math.max(nextVariantAt, clock.getAsLong() + pause);
    }

    private Spelling[] chooseVariants() {
        long letters = host.chars().filter(Character::isLetter).count();
        boolean isIp = letters == 0 || host.contains(":");
        if (isIp || !service.ignoresCase(host)) {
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
