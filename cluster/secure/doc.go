// Package secure implements authentication and authorization for a node: TLS on its client, peer and
// admin ports ([Port]), client identities and access rules ([Access]), and per-address connection
// limits ([Hosts]). It also has the TLS configuration for clients ([Caller]) and a CA for development
// and tests ([CA]). It depends on neither Raft nor the client protocol. The threat model is in
// docs/security.md.
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
//
// # Reloading
//
// [Reloader] reads all certificate and rules files once a second and compares their hashes. This detects
// a file that is replaced, rewritten in place, or reached through a swapped symlink, as in Kubernetes.
// A certificate and its key are replaced one at a time, so invalid content is retried a second later
// before it is logged as an error. While it is invalid, it counts in holdfast_security_files_stale and
// the previous version stays in use. At startup there is no previous version, so an invalid file is
// fatal.
//
// A new peer certificate also counts as invalid while peers would refuse it but accept the one in use
// ([Port.CheckPeerCertificate]). A valid CA file takes effect even if the certificate beside it does not.
// A CA file or a chain with a damaged PEM block counts as invalid once an intact one has loaded.
//
// # Invariants
//
//  1. Every check uses the latest files. A peer's certificate is verified in the handshake, and again
//     after the connection is registered for re-verification on CA changes and revocations, so no
//     connection escapes a concurrent reload.
//  2. TLS sessions are never resumed. Tickets would help most after a restart, but to survive one they need
//     a stored key, and anyone who obtained that key could forge a session with any identity.
//  3. The empty identity has no rights. An empty name is rejected wherever one is parsed (certificate,
//     rules file, log entry) and matches nothing when it is looked up.
//  4. Only the SHA-256 hash of a secret is stored, and the time of a lookup reveals nothing about the known
//     hashes. No error message includes text that could be a secret. Secrets are random ("holdfast
//     secret"), so a salt or a slow hash would add nothing.
//  5. An access check neither locks nor allocates, and is skipped if there are no rules.
//  6. An unauthenticated peer can make a node buffer at most 32 KiB during the handshake (on the admin
//     port, Go's limit of up to 256 KiB) and 1 KiB of replies after it.
//
// # Certificate expiry
//
// An established connection is not closed when its certificate expires. A cluster whose certificates
// were not renewed keeps working until something has to reconnect. Nodes log warnings during the last
// fifth of a certificate's lifetime. If the CA expires before the certificate, the CA's expiry counts.
// [Reloader.Expiries] lists what the status and the metrics report, which includes the clients' certificates.
//
// # Peer authentication
//
// A certificate from the trusted CA is not sufficient to act as a Raft peer, because clients may have
// certificates from the same CA. It must permit server authentication ([IsNode]) and be valid for the
// host at which the claimed node is listed, in --peers or in the cluster's configuration ([ValidFor]).
// The dialing side makes the same check, as usual in TLS, so no separate list of node names is needed.
// A wildcard certificate for all nodes (*.peers.example) works; the nodes can then impersonate each
// other, but no one else can impersonate them.
package secure
