package io.github.holdfastlock;

import java.io.EOFException;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.security.SecureRandom;

/**
 * Reads each acquire's owner from the operating system (owners). SecureRandom.nextBytes uses a buffer or a generator
 * in the heap, which processes that are restored from one checkpoint would repeat.
 */
final class Owners {
    private final ByteBuffer batch = ByteBuffer.allocate(16 * Long.BYTES).limit(0);
    private InputStream device;
    private SecureRandom seeds;

    Owners() {
        try {
            device = new FileInputStream("/dev/urandom");
        } catch (IOException _) {
            seeds = new SecureRandom(); // Windows, where generateSeed asks the system
        }
    }

    long next() {
        if (!batch.hasRemaining()) {
            refill();
        }

        long owner = batch.getLong();
        return owner != 0 ? owner : next();
    }

    /** Is called before each write, because one read may serve only the acquires of one write. */
    void discard() {
        batch.limit(0);
    }

    private void refill() {
        if (device == null) {
            batch.clear().put(seeds.generateSeed(Long.BYTES)).flip();
            return;
        }

        try {
            int count = device.readNBytes(batch.array(), 0, batch.capacity());
            if (count < batch.capacity()) {
                throw new EOFException();
            }
            batch.clear();
        } catch (IOException e) {
            throw new UnavailableException("cannot read /dev/urandom: " + e);
        }
    }

    void close() {
        try {
            if (device != null) {
                device.close();
            }
        } catch (IOException _) {
            // Nothing was written, so nothing is lost.
        }
    }
}
