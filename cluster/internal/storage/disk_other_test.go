//go:build !linux

package storage

// supportsDirectIO reports false, because the store uses direct I/O only on Linux.
func (*testSegment) supportsDirectIO() bool { return false }
