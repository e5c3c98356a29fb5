//go:build race || msan || asan

package client

// instrumented says that a detector has to see each read and write. The race detector learns from them
// that a release by one client of a process came before the grant to another.
const instrumented = true
