package io.github.holdfastlock.spring;

import io.github.holdfastlock.HoldfastClient;
import io.github.holdfastlock.LockOptions;
import java.util.Objects;
import java.util.concurrent.locks.Lock;
import org.springframework.integration.support.locks.LockRegistry;

/**
 * A lock registry for Spring Integration 6 and 7. With version 7, refer to it as a {@code LockRegistry<?>}. It does not
 * close the client.
 */
@SuppressWarnings("rawtypes") // Version 6 has no type parameter, and reflection on the bean would fail there.
public final class HoldfastLockRegistry implements LockRegistry {
    private final HoldfastClient client;
    private final String prefix;
    private final LockOptions options;

    /** Creates a registry whose keys begin with the prefix. */
    public HoldfastLockRegistry(HoldfastClient client, String prefix, LockOptions options) {
        this.client = Objects.requireNonNull(client, "client");
        this.prefix = Objects.requireNonNull(prefix, "prefix");
        this.options = Objects.requireNonNull(options, "options");
    }

    /** All views of a key share their state in the client, so there is nothing to cache or to expire. */
    @Override
    public Lock obtain(Object lockKey) {
        // The toString of another object may differ between processes, which would then not exclude each other.
        if (!(lockKey instanceof String name)) {
            throw new IllegalArgumentException("lock key " + lockKey + " is not a String; pass its name or ID as one");
        }
        return client.asLock(prefix + name, options);
    }
}
