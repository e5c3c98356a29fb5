// Package membership makes a leader's changes to the Raft configuration.
package membership
