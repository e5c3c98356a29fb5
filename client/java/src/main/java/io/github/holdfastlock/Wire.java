package io.github.holdfastlock;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.holdfastlock.internal.Json;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** The frames of the protocol (PROTOCOL.md, sections 2 to 7). */
final class Wire {
    static final int MAX_SECONDS_V1 = 255;
    static final int UNLIMITED = -1;
    static final int BAD_VERSION = 6;
    static final int SESSION_LIMIT = 16;
    static final int UNSUPPORTED = 15;
    static final long PROBE_OWNER = 0x6c65_6164_6572_0000L;
    static final long STANDBY_OWNER = 0x7374_616e_6462_7900L;
    static final long MEMBERS_OWNER = 0x6d65_6d62_6572_7300L;

    private Wire() { }

    /** A request that is being encoded. */
    static final class Frame {
        private final ByteBuffer buffer;
        private final byte[] text;

        Frame(char op, byte[] text) {
            this.text = text;
            buffer = ByteBuffer.allocate(32 + text.length).put((byte) op);
        }

        Frame(char op) {
            this(op, new byte[0]);
        }

        Frame u8(long value) {
            buffer.put((byte) value);
            return this;
        }

        Frame u16(int value) {
            buffer.putShort((short) value);
            return this;
        }

        Frame u32(long value) {
            buffer.putInt((int) value);
            return this;
        }

        Frame u64(long value) {
            buffer.putLong(value);
            return this;
        }

        ByteBuffer finish() {
            return buffer.put(text).put((byte) '\n').flip();
        }
    }

    /** A reply, with the numbers of its header other than the owner. */
    record Reply(char op, long owner, long[] fields, String text, List<Holder> page) {
        RefusedException refusal() {
            String message = "refused with code " + fields[0] + ": " + Text.quote(text);
            return fields[0] == UNSUPPORTED
                    ? new UnsupportedException(message) : new RefusedException(message, (int) fields[0]);
        }
    }

    static final class InvalidReply extends IOException {
        private static final long serialVersionUID = 1;

        InvalidReply(String message) {
            super("invalid reply: " + message);
        }
    }

    /** Reports whether a reply is valid for a request. */
    static boolean answers(char reply, char request) {
        String valid = switch (request) {
            case 'A' -> "ATBME";
            case 'X' -> "GTBME";
            case 'R', 'D' -> "RNME";
            case 'K', 'L' -> "KNME";
            case 'Q', 'F' -> "SME";
            case 'W' -> "OTBME";
            case 'P' -> "PLVM";
            case 'H' -> "HIE";
            default -> "UE";
        };
        return valid.indexOf(reply) >= 0;
    }

    /** Returns the header of a reply: the size of each field in bytes, with "o" for the owner. */
    private static String layout(char op) throws InvalidReply {
        return switch (op) {
            case 'T', 'B', 'R', 'K', 'N', 'P', 'U', 'M' -> "o";
            case 'A' -> "o84";
            case 'G' -> "o844";
            case 'S' -> "o8844";
            case 'H', 'E' -> "1o";
            case 'I' -> "o881";
            case 'O' -> "o8448";
            case 'L' -> "o88";
            case 'V' -> "o88411";
            default -> throw new InvalidReply("unknown op " + (int) op + "; is this a client port of holdfast?");
        };
    }

    /** Consumes one reply, or returns null and consumes nothing if it is incomplete. */
    static Reply decode(ByteBuffer in) throws InvalidReply {
        int at = in.position();
        if (at == in.limit()) {
            return null;
        }
        char op = (char) (in.get(at++) & 0xff);
        String layout = layout(op);
        long[] fields = new long[layout.length() - 1];
        long owner = 0;
        for (int i = 0, field = 0; i < layout.length(); i++) {
            boolean isOwner = layout.charAt(i) == 'o';
            int end = at + (isOwner ? Long.BYTES : layout.charAt(i) - '0');
            if (end > in.limit()) {
                return null;
            }
            long value = 0;
            while (at < end) {
                value = value << 8 | in.get(at++) & 0xff;
            }
            if (isOwner) {
                owner = value;
            } else {
                fields[field++] = value;
            }
        }
        if ("AGEO".indexOf(op) >= 0 && fields[0] == 0 || op == 'H' && fields[0] != 1 || op == 'I' && fields[2] == 0
                || op == 'V' && fields[3] == 0) {
            throw new InvalidReply("a field of " + op + " is out of range");
        }
        String text = text(in, at, op);
        return text == null ? null : new Reply(op, owner, fields, text, op == 'O' ? page(text) : List.of());
    }

    private static String text(ByteBuffer in, int start, char op) throws InvalidReply {
        int longest = switch (op) {
            case 'M', 'E', 'V' -> 512;
            case 'I' -> 255;
            case 'O' -> 16384;
            default -> 0;
        };
        for (int end = start; end < in.limit(); end++) {
            if (in.get(end) == '\n') {
                in.position(end + 1);
                try {
                    return end == start ? "" : UTF_8.newDecoder().decode(in.slice(start, end - start)).toString();
                } catch (CharacterCodingException e) {
                    throw new InvalidReply("the text of " + op + " is not UTF-8");
                }
            }
            if (end - start == longest) {
                throw new InvalidReply(op + " does not end with a newline");
            }
        }
        return null;
    }

    private static List<Holder> page(String text) throws InvalidReply {
        try {
            var holders = new ArrayList<Holder>();
            for (Object element : as(List.class, Json.parse(text))) {
                Map<?, ?> holder = as(Map.class, element);
                holders.add(new Holder(
                        Long.parseUnsignedLong(as(String.class, holder.get("token"))),
                        as(Double.class, holder.get("slot")).intValue(),
                        as(Double.class, holder.get("limit")).intValue(), // unlimited saturates to Integer.MAX_VALUE
                        Duration.ofMillis(as(Double.class, holder.get("remaining_ms")).longValue()),
                        as(Boolean.class, holder.get("released")),
                        as(String.class, holder.get("label")),
                        as(String.class, holder.get("value"))));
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
