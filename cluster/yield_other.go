//go:build !linux

package cluster

func yieldCore() {}
