// Package httpapi serves locks over HTTP and JSON. It is a translator in front of package frontend and
// decides nothing about locks, permissions or capacity. docs/reference/http-api.md is the manual and
// openapi.json the machine-readable description; tests compare both with the server.
//
//	connection -> frontend.Server.Attach (session limits) -> TLS -> net/http
//	request    -> origin, route, credentials -> fields -> wire.Request -> frontend.Conn.Call
//	wire.Reply -> status code and JSON -> flushed to the socket
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
//
// # Invariants
//
//   - Each request runs on a session of its own, which ends when the caller disconnects. The front end
//     therefore removes its waiter, and releases a grant whose response was not written, as for any session.
//   - A response is flushed before its reply counts as delivered, and has a Content-Length, so that a caller
//     cannot mistake a part of it for a grant.
//   - 504 is the only error after which the request may have been executed. It stands for a session that
//     ended without a reply.
//   - The report of a success gets 200 only if the success is recorded. Repeating it never changes the record (once.go).
//   - Only HTTP/1 is spoken, so a connection carries one request at a time and the session limits bound the
//     requests too.
//   - Only the leader keeps connections open between requests, so that a pool behind a load balancer follows
//     the leader.
//   - Tokens and versions are JSON strings, because some parsers lose precision above 2^53.
package httpapi
