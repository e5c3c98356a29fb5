//go:build !race && !msan && !asan

package client

const instrumented = false
