package example;

import io.github.holdfastlock.HoldfastClient;
import io.github.holdfastlock.LockOptions;
import java.util.concurrent.locks.Lock;
import org.springframework.integration.support.locks.LockRegistry;

/** A lock registry for Spring Integration 7. For version 6, implement LockRegistry without its type argument. */
public final class HoldfastLockRegistry implements LockRegistry<Lock> {
    private final HoldfastClient client;
    private final String prefix;
    private final LockOptions options;

    /** Creates a registry whose keys begin with the prefix. */
    public HoldfastLockRegistry(HoldfastClient client, String prefix, LockOptions options) {
        this.client = client;
        this.prefix = prefix;
        this.options = options;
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
