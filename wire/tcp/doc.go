// Package tcp holds the TCP behaviour that clients and nodes share: the syntax of addresses
// ([NormalizeEndpoint]), a [Dialer] that keeps working while DNS is slow or unavailable, and socket options
// that detect a dead peer within [DeadPeerTimeout].
package tcp
