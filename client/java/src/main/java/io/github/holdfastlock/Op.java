package io.github.holdfastlock;

/** The opcode of a request, and those of the replies that may answer it (PROTOCOL.md, sections 4 and 5). */
enum Op {
    ACQUIRE('A', Wire.ACQUIRED, Wire.TIMEOUT, Wire.BUSY, Wire.MOVED, Wire.REFUSED),
    ACQUIRE_EXT('X', Wire.GRANTED, Wire.TIMEOUT, Wire.BUSY, Wire.MOVED, Wire.REFUSED),
    RUN('Y', Wire.GRANTED, Wire.COMPLETED, Wire.TIMEOUT, Wire.BUSY, Wire.MOVED, Wire.REFUSED),
    RELEASE('R', Wire.RELEASED, Wire.NOT_HELD, Wire.MOVED, Wire.REFUSED),
    RELEASE_AFTER('D', Wire.RELEASED, Wire.NOT_HELD, Wire.MOVED, Wire.REFUSED),
    REPORT('J', Wire.RELEASED, Wire.NOT_HELD, Wire.MOVED, Wire.REFUSED),
    SUCCESS('Z', Wire.RELEASED, Wire.COMPLETED, Wire.NOT_HELD, Wire.BUSY, Wire.MOVED, Wire.REFUSED),
    KEEP('K', Wire.KEPT, Wire.NOT_HELD, Wire.MOVED, Wire.REFUSED),
    KEEP_EXT('L', Wire.KEPT, Wire.NOT_HELD, Wire.MOVED, Wire.REFUSED),
    FIND('F', Wire.STATE, Wire.MOVED, Wire.REFUSED),
    HOLDERS('W', Wire.PAGE, Wire.TIMEOUT, Wire.BUSY, Wire.MOVED, Wire.REFUSED),
    PING('P', Wire.PONG, Wire.LEADER, Wire.VIEW, Wire.MOVED),
    HELLO('H', Wire.WELCOME, Wire.REFUSED),
    SECRET('U', Wire.KNOWN, Wire.REFUSED),
    /** It has no reply of its own: the cancelled request gets one. */
    CANCEL('C');

    final char letter;
    private final String replies;

    Op(char letter, char... replies) {
        this.letter = letter;
        this.replies = new String(replies);
    }

    boolean isAnsweredBy(Reply reply) {
        return replies.indexOf(reply.op()) >= 0;
    }

    /** Reports whether a healthy leader may hold the reply back until a key changes. */
    boolean waitsForKey() {
        return this == ACQUIRE || this == ACQUIRE_EXT || this == RUN || this == HOLDERS;
    }

    /** Reports whether all that it does is end a grant, so that "not held" is as good a reply to its repeat. */
    boolean releases() {
        return this == RELEASE || this == RELEASE_AFTER || this == REPORT;
    }

    boolean renews() {
        return this == KEEP || this == KEEP_EXT;
    }
}
