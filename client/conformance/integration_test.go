//go:build integration && linux

package conformance

func init() { integration = true }
