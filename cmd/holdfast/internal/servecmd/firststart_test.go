package servecmd

import (
	"cmp"
	"context"
	"net"
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

func TestNodesBeyondLoopbackNeedInit(t *testing.T) {
	lookup := func(_ context.Context, _, host string) ([]net.IP, error) {
		return []net.IP{net.ParseIP(map[string]string{"own": "127.0.1.1", "lan": "10.0.0.1"}[host])}, nil
	}
	for args, want := range map[string]bool{
		"":                                    false,
		"--peer-addr own":                     false,
		"--admin-addr lan":                    false,
		"--client-addr lan":                   true,
		"--http-addr lan":                     true,
		"--peer-addr 0.0.0.0":                 true,
		"--peer-addr lan" + peerCA + clientCA: true,
		"--peer-addr lan --join-only=false":   false,
		"--peer-addr lan --join-only":         false, // it refuses init
	} {
		c := finishedConfig(t, "--peers n1=a "+args)
		if err := cmp.Or(c.table.Load(settings.Sources{}), c.finish()); err != nil {
			t.Fatal(err)
		}
		if got := c.needsInit(t.Context(), lookup); got != want {
			t.Errorf("%s: %v, want %v", args, got, want)
		}
	}
}
