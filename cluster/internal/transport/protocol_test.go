package transport

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

type report struct {
	peer     serverid.Name
	protocol uint8
}

type reportHandler struct {
	fakeHandler
	reports chan report
}

func (h reportHandler) Reported(peer serverid.Name, protocol uint8) {
	h.reports <- report{peer, protocol}
}

func TestProtocolIsReported(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		start := func(self serverid.Name, protocol uint8) (*testStream, chan report) {
			s, reports := newTestStream(t, self, "test", serverid.ClusterID{}), make(chan report, 8)
			s.cfg.Protocol, s.cfg.Handler = protocol, reportHandler{fakeHandler{t: t}, reports}
			s.Start()
			return s, reports
		}
		expect := func(what string, reports chan report, want report) {
			t.Helper()
			select {
			case got := <-reports:
				if got != want {
					t.Errorf("%s: got %+v, want %+v", what, got, want)
				}
			case <-ctx.Done():
				t.Fatalf("%s: no report", what)
			}
		}
		server, toServer := start(n1, 2)
		caller, toCaller := start(n2, 3)

		if _, err := caller.Probe(ctx, n1.Node, server.cfg.Addr); err != nil {
			t.Fatal(err)
		}
		expect("probe request", toServer, report{n2, 3})
		expect("probe response", toCaller, report{n1, 2})

		if _, err := caller.Join(ctx, n1, server.cfg.Addr, JoinRequest{Addr: caller.cfg.Addr}); err != nil {
			t.Fatal(err)
		}
		expect("join request", toServer, report{n2, 3})
	})
}

// Release 0.17 stops pinging a peer, or leaves the time already waited out of its redirects, unless probes say so.
func TestProbesKeepTheFieldsThatTheLastReleaseReads(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		caller := newTestStream(t, n2, "test", serverid.ClusterID{})
		server := newTestStream(t, n1, "test", serverid.ClusterID{})
		server.Start()
		c, _, err := caller.connect(t.Context(), purposeProbe, n1, server.cfg.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		var response map[string]any
		if err := readControl(c, &response); err != nil || response["pings"] != true || response["takes_waited"] != true {
			t.Errorf("the response is %v, with the error %v", response, err)
		}

		near, far := net.Pipe()
		defer far.Close()
		go func() { _, _ = caller.sendHello(near, &hello{purpose: purposeProbe, name: "test", from: n2, to: n1}) }()
		if _, err := readHandshake(far); err != nil {
			t.Fatal(err)
		}
		var request map[string]any
		if err := readControl(far, &request); err != nil || request["takes_waited"] != true {
			t.Errorf("the request is %v, with the error %v", request, err)
		}
	})
}
