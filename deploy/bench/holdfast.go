package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/bench"
)

// holdfast is a three-node cluster run by "holdfast dev".
type holdfast struct {
	path      string
	nodeFlags []string // extra flags for every node
	port      int
	data      string
}

func (h *holdfast) start(_ context.Context, p *processes, port int) error {
	h.port, h.data = port, filepath.Join(p.dir, "data")
	argv := []string{h.path, "dev", "--base-port", strconv.Itoa(port), "--data-dir", h.data, "--"}
	return p.start("holdfast", append(argv, h.nodeFlags...)...)
}

// addrs returns one address per node: the client address for offset 0, the admin address for offset 2.
func (h *holdfast) addrs(offset int) (all []string) {
	for i := range 3 {
		all = append(all, fmt.Sprintf("127.0.0.1:%d", h.port+10*i+offset))
	}
	return all
}

func (h *holdfast) open(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	return client.Open(ctx, h.addrs(0), opts...)
}

// holdfastSessions limits the connections that all workers share. It equals the client's default.
const holdfastSessions = 2

func (*holdfast) connections() string {
	return fmt.Sprintf("up to %d, pipelined, shared by all workers", holdfastSessions)
}

func (h *holdfast) callers(ctx context.Context, _ int) (func(int) bench.Locker, func(), error) {
	cl, err := h.open(ctx, client.WithSessions(holdfastSessions))
	if err != nil {
		return nil, nil, err
	}
	return bench.Holdfast(cl), cl.Close, nil
}
