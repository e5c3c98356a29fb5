// Package tcp holds the TCP behaviour that clients and nodes share: a [Dialer] that keeps working while
// DNS is unavailable, and socket options that detect a dead peer within [DeadPeerTimeout].
package tcp
