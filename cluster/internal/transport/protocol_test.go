package transport

import (
	"context"
	"net"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// joinRecorder passes on the join requests that it gets.
type joinRecorder struct {
	fakeHandler
	requests chan JoinRequest
}

func (h joinRecorder) Join(_ context.Context, _ serverid.Name, req JoinRequest) JoinResponse {
	h.requests <- req
	return JoinResponse{}
}

// Beside a member that does not state version 3, a leader of release 0.18 refuses pauses and extended operations.
func TestProtocolIsStated(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		caller := newTestStream(t, n2, "test", serverid.ClusterID{})
		server := newTestStream(t, n1, "test", serverid.ClusterID{})
		joins := make(chan JoinRequest, 1)
		server.cfg.Handler = joinRecorder{fakeHandler{t: t}, joins}
		server.Start()

		if resp, err := caller.Probe(t.Context(), n1.Node, server.cfg.Addr); err != nil || resp.Protocol != 3 {
			t.Errorf("the probe's response states %d, with the error %v", resp.Protocol, err)
		}
		if _, err := caller.Join(t.Context(), n1, server.cfg.Addr, JoinRequest{Addr: caller.cfg.Addr}); err != nil {
			t.Fatal(err)
		}
		if req := <-joins; req.Protocol != 3 {
			t.Errorf("the join request states %d", req.Protocol)
		}

		near, far := net.Pipe()
		defer far.Close()
		go func() { _, _ = caller.sendHello(near, &hello{purpose: purposeProbe, name: "test", from: n2, to: n1}) }()
		if _, err := readHandshake(far); err != nil {
			t.Fatal(err)
		}
		var request map[string]any
		if err := readControl(far, &request); err != nil || request["protocol"] != 3.0 {
			t.Errorf("the probe's request is %v, with the error %v", request, err)
		}
	})
}
