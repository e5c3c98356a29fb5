// Package wire encodes and decodes holdfast's client protocol, versions 1 and 2. It deals only with
// frames, not with sockets, locks or clocks, and both the server and the official client use it.
// PROTOCOL.md in this directory is the specification; tests check its tables against this code.
//
// A frame is an op byte, a fixed-size binary header whose length depends on the op, UTF-8 text for
// some ops, and a final newline (0A). Requests and replies use the op letters independently.
//
// # Versions
//
// Version 2 adds ops and changes none. [NewRequestReader] and [NewReplyReader] know only version 1.
// [NewRequestReader2] picks a layout table from the session's first frame, and [NewReplyReader2] is for
// a client that has asked for version 2. The encoders have no state and accept the ops of both. The
// list of holders in an [OpPage] reply is JSON, which [AppendPage] and [ParsePage] handle separately.
//
// # Data flow
//
//	io.Reader -> frameScanner -> split -> decode -> validate -> Request or Reply
//	Request or Reply -> validate -> append to the caller's buffer
//
// Only split knows the frame boundaries, which it takes from the layout table of its direction. decode
// receives only complete frames of known ops. The encoder and the decoder share validate, so neither
// side can send a frame that the other would reject as malformed.
//
// # Invariants
//
//  1. The header may contain 0A, so it is skipped by length before searching for the newline.
//  2. A reader buffers at most 4 KiB, or [MaxReplyLen2] once a page needs it, and never allocates by a
//     length that a peer chose. It does not allocate per frame, except for a [*Refusal], which may
//     outlive the next Read.
//  3. Text and Value alias the reader's buffer until the next Read.
//  4. After a non-fatal refusal, the stream is positioned at the next frame. After a fatal one, nothing
//     more is decoded.
//  5. The refusal code alone determines whether the session ends ([Code.Fatal]).
//  6. An error from the source loses no bytes, so Read can be retried after a read deadline.
//  7. Reasons and errors are constants, so a peer's bytes never reach a log through them.
//  8. Decoding is lenient in one respect: a client accepts unknown refusal codes, because the meaning
//     of an E reply does not depend on its code. No server sends one.
//  9. A session that does not start with a valid version 2 hello is decoded, and refused, exactly as
//     by the release that had only version 1.
//
// # Adding an op
//
// Add the letter to version2.go, the layout and the switch cases to request.go or reply.go, a row to
// PROTOCOL.md, a golden file (from the specification, not from the encoder), and a sample to
// reader_test.go. The tests report anything that is still missing.
//
// # Fuzzing
//
//	go test ./wire -run '^$' -fuzz '^FuzzRequests$' -fuzztime 1m -fuzzminimizetime 10x
//
// The other targets in fuzz_test.go work the same way. Without -fuzzminimizetime, Go spends the time
// on minimizing inputs instead of generating new ones.
package wire
