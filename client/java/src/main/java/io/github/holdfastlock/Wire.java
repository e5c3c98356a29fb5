package io.github.holdfastlock;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.holdfastlock.internal.Json;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The protocol's constants, and the decoder of replies (PROTOCOL.md, sections 2 to 7). {@link Frame} encodes. */
final class Wire {
    static final int VERSION = 2;
    /** The longest wait or lease in the frames of version 1, which version 2 has too. */
    static final int MAX_SECONDS_V1 = 255;
    /** The limit of a shared lock. */
    static final int UNLIMITED = -1;

    /** The lowest revision of a node that knows every request of this client. It is that of release 0.20. */
    static final int MIN_REVISION = 4;

    // The codes of refusals.
    static final int BAD_VERSION = 6;
    static final int BAD_LEASE = 2;
    static final int UNSUPPORTED = 15;
    static final int SESSION_LIMIT = 16;
    static final int UNKNOWN_RUN = 17;

    /** Makes a ping a probe. The bits of PROBE_EPOCH_MASK may name the epoch of a silent leader. */
    static final long PROBE_OWNER = 0x6c65_6164_6572_0000L;
    static final long PROBE_EPOCH_MASK = 0xffff;
    /** Subscribes in a hello, and marks the announcements and notices that follow. */
    static final long STANDBY_OWNER = 0x7374_616e_6462_7900L;
    /** Marks a view that lists the voters. */
    static final long MEMBERS_OWNER = 0x6d65_6d62_6572_7300L;
    /** Marks the refusal of a whole session. */
    static final long NO_OWNER = 0;

    // The opcodes of replies. Op has those of requests.
    static final char ACQUIRED = 'A';
    static final char GRANTED = 'G';
    static final char COMPLETED = 'D';
    static final char TIMEOUT = 'T';
    static final char BUSY = 'B';
    static final char RELEASED = 'R';
    static final char KEPT = 'K';
    static final char NOT_HELD = 'N';
    static final char STATE = 'S';
    static final char PAGE = 'O';
    static final char WELCOME = 'I';
    static final char KNOWN = 'U';
    static final char PONG = 'P';
    static final char LEADER = 'L';
    static final char VIEW = 'V';
    static final char MOVED = 'M';
    static final char REFUSED = 'E';

    private static final int MAX_TEXT = 512;
    private static final int MAX_CLUSTER_NAME = 255;
    private static final int MAX_LABEL = 255;
    private static final int MAX_PAGE = 16384;
    private static final int ROLE_LEADER = 1;
    /** "HTTP" in ASCII. */
    private static final int HTTP = 0x48545450;

    private Wire() { }

    static final class InvalidReply extends IOException {
        private static final long serialVersionUID = 1;

        InvalidReply(String message) {
            super("invalid reply: " + message);
        }
    }

    /** Reports whether the unread bytes begin like a response from a web server. */
    static boolean isHttp(ByteBuffer in) {
        return in.remaining() >= Integer.BYTES && in.getInt(in.position()) == HTTP;
    }

    /** Consumes one reply, or returns null and consumes nothing if it is incomplete. */
    static Reply decode(ByteBuffer in) throws InvalidReply {
        if (!in.hasRemaining()) {
            return null;
        }

        // A header may contain newlines, so it is consumed by its size (framing).
        int start = in.position();
        char op = (char) u8(in);
        Reply reply = in.remaining() >= headerSize(op) ? read(in, op) : null;
        if (reply == null) {
            in.position(start);
        }
        return reply;
    }

    /** Returns the number of bytes between the opcode and the text. */
    private static int headerSize(char op) throws InvalidReply {
        return switch (op) {
            case TIMEOUT, BUSY, RELEASED, KEPT, NOT_HELD, PONG, KNOWN, MOVED -> 8;
            case REFUSED -> 9;
            case ACQUIRED, COMPLETED -> 20;
            case GRANTED, LEADER -> 24;
            case WELCOME -> 25;
            case VIEW -> 30;
            case STATE, PAGE -> 32;
            default -> throw new InvalidReply("unknown op " + (int) op + "; is this a client port of holdfast?");
        };
    }

    /** Reads a reply whose header has arrived, and returns null if its newline has not. */
    private static Reply read(ByteBuffer in, char op) throws InvalidReply {
        return switch (op) {
            case MOVED -> readMoved(in);
            case REFUSED -> readRefused(in);
            case COMPLETED -> readCompleted(in);
            case WELCOME -> readWelcome(in);
            case VIEW -> readView(in);
            case PAGE -> readPage(in);
            default -> {
                Reply reply = readWithoutText(in, op);
                String rest = text(in, op, 0);
                yield rest == null ? null : reply;
            }
        };
    }

    private static Reply readWithoutText(ByteBuffer in, char op) throws InvalidReply {
        long owner = in.getLong();
        return switch (op) {
            case ACQUIRED, GRANTED -> readGranted(in, op, owner);
            case STATE -> readState(in, owner);
            case LEADER -> readLeader(in, owner);
            case TIMEOUT -> new Reply.Timeout(op, owner);
            case BUSY -> new Reply.Busy(op, owner, "");
            case NOT_HELD -> new Reply.NotHeld(op, owner);
            case PONG -> new Reply.Pong(op, owner);
            default -> new Reply.Done(op, owner); // RELEASED, KEPT or KNOWN
        };
    }

    private static Reply readGranted(ByteBuffer in, char op, long owner) throws InvalidReply {
        long token = in.getLong();
        long waitedMillis = u32(in);
        int slot = op == GRANTED ? in.getInt() : 0;
        requireInRange(token != 0, op);

        return new Reply.Granted(op, owner, token, waitedMillis, slot);
    }

    private static Reply readState(ByteBuffer in, long owner) {
        long token = in.getLong();
        long holder = in.getLong();
        in.getInt(); // remaining_ms
        in.getInt(); // waiters

        return new Reply.State(STATE, owner, token, holder);
    }

    private static Reply readLeader(ByteBuffer in, long owner) {
        long epoch = in.getLong();
        long node = in.getLong();
        return new Reply.Leader(LEADER, owner, new Term(epoch, node));
    }

    private static Reply readMoved(ByteBuffer in) throws InvalidReply {
        long owner = in.getLong();
        String leader = text(in, MOVED, MAX_TEXT);
        return leader == null ? null : new Reply.Moved(MOVED, owner, leader);
    }

    private static Reply readRefused(ByteBuffer in) throws InvalidReply {
        int code = u8(in);
        long owner = in.getLong();
        requireInRange(code != 0, REFUSED);

        String reason = text(in, REFUSED, MAX_TEXT);
        return reason == null ? null : new Reply.Refused(REFUSED, owner, code, reason);
    }

    private static Reply readCompleted(ByteBuffer in) throws InvalidReply {
        long owner = in.getLong();
        in.getInt(); // remaining_ms
        long callMillis = u32(in);
        long ageMillis = u32(in);

        String label = text(in, COMPLETED, MAX_LABEL);
        return label == null ? null : new Reply.Completed(COMPLETED, owner, callMillis, ageMillis);
    }

    private static Reply readWelcome(ByteBuffer in) throws InvalidReply {
        long owner = in.getLong();
        long idHigh = in.getLong();
        long idLow = in.getLong();
        int revision = u8(in);
        requireInRange(revision != 0, WELCOME);

        boolean hasId = idHigh != 0 || idLow != 0;
        String id = hasId ? HexFormat.of().toHexDigits(idHigh) + HexFormat.of().toHexDigits(idLow) : "";
        String name = text(in, WELCOME, MAX_CLUSTER_NAME);
        return name == null ? null : new Reply.Welcome(WELCOME, owner, new Identity(name, id), revision);
    }

    private static Reply readView(ByteBuffer in) throws InvalidReply {
        long owner = in.getLong();
        long epoch = in.getLong();
        long node = in.getLong();
        long spreadMillis = u32(in);
        int revision = u8(in);
        int role = u8(in);
        requireInRange(revision != 0, VIEW);

        String address = text(in, VIEW, MAX_TEXT);
        if (address == null) {
            return null;
        }
        return new Reply.View(VIEW, owner, epoch, node, spreadMillis, role == ROLE_LEADER, address);
    }

    private static Reply readPage(ByteBuffer in) throws InvalidReply {
        long owner = in.getLong();
        long version = in.getLong();
        in.getInt(); // the number of holders
        int waiters = in.getInt();
        long next = in.getLong();
        requireInRange(version != 0, PAGE);

        String json = text(in, PAGE, MAX_PAGE);
        if (json == null) {
            return null;
        }

        var owners = new ArrayList<Long>();
        var leaseMillis = new HashMap<Long, Long>();
        List<Holder> holders = parseHolders(json, owners, leaseMillis);
        return new Reply.Page(PAGE, owner, version, waiters, next, holders, owners, leaseMillis);
    }

    private static int u8(ByteBuffer in) {
        return Byte.toUnsignedInt(in.get());
    }

    private static long u32(ByteBuffer in) {
        return Integer.toUnsignedLong(in.getInt());
    }

    private static void requireInRange(boolean inRange, char op) throws InvalidReply {
        if (!inRange) {
            throw new InvalidReply("a field of " + op + " is out of range");
        }
    }

    /** Consumes the text and its newline, or returns null if that has not arrived. */
    private static String text(ByteBuffer in, char op, int longest) throws InvalidReply {
        int start = in.position();
        for (int end = start; end < in.limit(); end++) {
            if (in.get(end) == '\n') {
                in.position(end + 1);
                try {
                    return end == start ? "" : UTF_8.newDecoder().decode(in.slice(start, end - start)).toString();
                } catch (CharacterCodingException _) {
                    throw new InvalidReply("the text of " + op + " is not UTF-8");
                }
            }
            if (end - start == longest) {
                throw new InvalidReply(op + " does not end with a newline");
            }
        }
        return null;
    }

    /** Returns the holders, and adds the owner of each one's acquire to owners, and its lease to leaseMillis. */
    private static List<Holder> parseHolders(String text, List<Long> owners, Map<Long, Long> leaseMillis)
            throws InvalidReply {
        try {
            var holders = new ArrayList<Holder>();
            for (Object element : as(List.class, Json.parse(text))) {
                Map<?, ?> holder = as(Map.class, element);
                owners.add(Long.parseUnsignedLong(as(String.class, holder.get("owner"))));
                holders.add(new Holder(
                        Long.parseUnsignedLong(as(String.class, holder.get("token"))),
                        as(Double.class, holder.get("slot")).intValue(),
                        as(Double.class, holder.get("limit")).intValue(), // unlimited saturates to Integer.MAX_VALUE
                        Duration.ofMillis(as(Double.class, holder.get("remaining_ms")).longValue()),
                        as(Boolean.class, holder.get("released")),
                        as(String.class, holder.get("label")),
                        as(String.class, holder.get("value"))));
                if (holder.get("lease_ms") instanceof Double lease) {
                    leaseMillis.put(holders.getLast().token(), lease.longValue());
                }
            }
            return holders;
        } catch (IllegalArgumentException e) {
            throw new InvalidReply("page of holders: " + e.getMessage());
        }
    }

    private static <T> T as(Class<T> type, Object value) {
        if (!type.isInstance(value)) {
            throw new IllegalArgumentException("expected a " + type.getSimpleName());
        }
        return type.cast(value);
    }
}
