package io.github.holdfastlock;

import java.nio.ByteBuffer;

/** An encoded request (PROTOCOL.md, section 4). Each factory lists the fields in their order on the wire. */
final class Frame {
    /** Exceeds the size of any request without its text. */
    private static final int OVERHEAD = 40;
    /** The flag in a result that marks the job as scheduled. */
    private static final int SCHEDULED = 1 << 16;
    private static final long MAX_U32 = 0xffff_ffffL;
    private static final byte[] NO_TEXT = {};

    final Op op;
    final long owner;
    final ByteBuffer bytes;
    private final byte[] text;

    private Frame(Op op, long owner, byte[] text) {
        this.op = op;
        this.owner = owner;
        this.text = text;
        bytes = ByteBuffer.allocate(OVERHEAD + text.length);
        u8(op.letter);
    }

    /** Asks for version 2, and subscribes to the announcements of leaders. */
    static Frame hello(byte[] label) {
        return new Frame(Op.HELLO, Wire.STANDBY_OWNER, label).u8(Wire.VERSION).u64(Wire.STANDBY_OWNER).finish();
    }

    static Frame secret(long owner, byte[] secret) {
        return new Frame(Op.SECRET, owner, secret).u64(owner).finish();
    }

    static Frame ping(long owner) {
        return new Frame(Op.PING, owner, NO_TEXT).u64(owner).finish();
    }

    static Frame cancel(long owner) {
        return new Frame(Op.CANCEL, owner, NO_TEXT).u64(owner).finish();
    }

    static Frame acquire(long owner, Key key, long waitSeconds, long leaseSeconds) {
        return new Frame(Op.ACQUIRE, owner, key.bytes()).u8(waitSeconds).u8(leaseSeconds).u64(owner).finish();
    }

    /** The options give the lease, the limit and the value. */
    static Frame acquireExt(long owner, Key key, LockOptions options, long leaseSeconds, long waitMillis,
            long queuedMillis) {
        return new Frame(Op.ACQUIRE_EXT, owner, keyAndValue(key, options))
                .u32(waitMillis)
                .u32(leaseSeconds * 1000)
                .u32(options.holderLimit())
                .u32(queuedMillis)
                .u64(owner)
                .u16(key.bytes().length)
                .finish();
    }

    /** The options give the period and the value. */
    static Frame run(long owner, Key key, LockOptions options, long leaseSeconds, long waitMillis, long callMillis) {
        return new Frame(Op.RUN, owner, keyAndValue(key, options))
                .u32(waitMillis)
                .u32(leaseSeconds * 1000)
                .u32(options.periodMillis())
                .age(callMillis)
                .u64(owner)
                .u16(key.bytes().length)
                .finish();
    }

    private static byte[] keyAndValue(Key key, LockOptions options) {
        byte[] value = options.valueBytes();
        return ByteBuffer.allocate(key.bytes().length + value.length).put(key.bytes()).put(value).array();
    }

    static Frame keep(long owner, Key key, long token, long leaseSeconds) {
        return new Frame(Op.KEEP, owner, key.bytes()).u8(leaseSeconds).u64(owner).u64(token).finish();
    }

    static Frame keepExt(long owner, Key key, long token, long leaseMillis) {
        return new Frame(Op.KEEP_EXT, owner, key.bytes()).u32(leaseMillis).u64(owner).u64(token).finish();
    }

    static Frame release(long owner, Key key, long token) {
        return new Frame(Op.RELEASE, owner, key.bytes()).u64(owner).u64(token).finish();
    }

    static Frame releaseAfter(long owner, Key key, long token, long delayMillis) {
        return new Frame(Op.RELEASE_AFTER, owner, key.bytes()).u32(delayMillis).u64(owner).u64(token).finish();
    }

    static Frame report(long owner, Key key, long token, long delayMillis, Outcome outcome) {
        return new Frame(Op.REPORT, owner, key.bytes())
                .u32(delayMillis)
                .u64(owner)
                .u64(token)
                .u32(SCHEDULED | outcome.code)
                .finish();
    }

    static Frame success(long owner, Key key, long token, long periodMillis, long callMillis, long ageMillis) {
        return new Frame(Op.SUCCESS, owner, key.bytes())
                .u32(0) // delay_ms
                .u64(owner)
                .u64(token)
                .u32(SCHEDULED | Outcome.SUCCEEDED.code)
                .u32(periodMillis)
                .age(callMillis)
                .age(ageMillis)
                .finish();
    }

    /** Asks for the grant to the acquire whose owner was holder. */
    static Frame find(long owner, Key key, long holder) {
        return new Frame(Op.FIND, owner, key.bytes()).u64(owner).u64(holder).finish();
    }

    static Frame holders(long owner, Key key, long waitMillis, long knownVersion, long after) {
        return new Frame(Op.HOLDERS, owner, key.bytes())
                .u32(waitMillis)
                .u64(owner)
                .u64(knownVersion)
                .u64(after)
                .finish();
    }

    private Frame u8(long value) {
        bytes.put((byte) value);
        return this;
    }

    private Frame u16(int value) {
        bytes.putShort((short) value);
        return this;
    }

    private Frame u32(long value) {
        bytes.putInt((int) value);
        return this;
    }

    /** Writes an age. One of over 49 days does not fit, and must not wrap around to a recent one. */
    private Frame age(long millis) {
        return u32(Math.clamp(millis, 0, MAX_U32));
    }

    private Frame u64(long value) {
        bytes.putLong(value);
        return this;
    }

    private Frame finish() {
        bytes.put(text);
        u8('\n');
        bytes.flip();
        return this;
    }
}
