// Package wire encodes and decodes version 1 of holdfast's client protocol. It deals only with frames,
// not with sockets, locks or clocks, and both the server and the official client use it. PROTOCOL.md
// in this directory is the specification; tests check its tables against this code.
//
// A frame is an op byte, a fixed-size binary header whose length depends on the op, UTF-8 text for
// some ops, and a final newline (0A). Requests and replies use the op letters independently.
//
// # Data flow
//
//	io.Reader -> frameScanner -> split -> decode -> validate -> Request or Reply
//	Request or Reply -> validate -> append to the caller's buffer
//
// Only split knows the frame boundaries, which it takes from the layout table of its direction. decode
// cannot fail, because it receives only complete frames of known ops. The encoder and the decoder share
// validate, so neither side can send a frame that the other would reject as malformed.
//
// # Invariants
//
//  1. The header may contain 0A, so it is skipped by length before searching for the newline.
//  2. A reader buffers at most 4 KiB and never allocates by a length that a peer chose. It does not
//     allocate per frame, except for a [*Refusal], which may outlive the next Read.
//  3. Text aliases the reader's buffer until the next Read.
//  4. After a non-fatal refusal, the stream is positioned at the next frame. After a fatal one, nothing
//     more is decoded.
//  5. The refusal code alone determines whether the session ends ([Code.Fatal]).
//  6. An error from the source loses no bytes, so Read can be retried after a read deadline.
//  7. Reasons and errors are constants, so a peer's bytes never reach a log through them.
//  8. Decoding is lenient in one respect: a client accepts unknown refusal codes, because the meaning
//     of an E reply does not depend on its code. No server sends one.
//
// # Adding an op
//
// Add the letter to wire.go, the layout and the switch cases to request.go or reply.go, a row to
// PROTOCOL.md, a golden file (from the specification, not from the encoder), and a sample to
// reader_test.go. The tests report anything that is still missing.
//
// # Fuzzing
//
//	go test ./wire -run '^$' -fuzz FuzzRequests -fuzztime 1m -fuzzminimizetime 10x
//
// FuzzReplies and FuzzAppend work the same way. Without -fuzzminimizetime, Go spends the time on
// minimizing inputs instead of generating new ones.
package wire
