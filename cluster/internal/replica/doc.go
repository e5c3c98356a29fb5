// Package replica runs one Raft instance with its log and its state machine.
package replica
