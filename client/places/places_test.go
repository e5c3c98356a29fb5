package places

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"
)

// The forwarders and the exported fields act on one underlying dialer.
func TestForwarders(t *testing.T) {
	const endpoint = "n1.test:1"
	p := New(time.Second)
	p.Resolve = func(context.Context, string) ([]net.IPAddr, error) { return []net.IPAddr{{IP: net.IPv6loopback}}, nil }
	p.LookUp(t.Context(), endpoint)
	if got := p.Last(endpoint); !slices.Equal(got, []string{"[::1]:1"}) {
		t.Errorf("after LookUp: %q", got)
	}
	p.Note(endpoint, "127.0.0.1:1")
	p.Doubt(endpoint)
	if got := p.Last(endpoint); !slices.Equal(got, []string{"127.0.0.1:1"}) {
		t.Errorf("after Note and Doubt: %q", got)
	}
	refused := errors.New("refused")
	p.Connect = func(context.Context, string, string) (net.Conn, error) { return nil, refused }
	if _, err := p.Dial(t.Context(), endpoint); !errors.Is(err, refused) {
		t.Errorf("Dial: %v, want the error of Connect", err)
	}
}
