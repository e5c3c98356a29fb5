package main

import (
	"context"
	"crypto/tls"
	"strings"
)

// gateway is a holdfast cluster behind one "holdfast redis-gateway", under the same load as Redis. The gateway is the
// last of the processes.
type gateway struct{ cluster *holdfast }

const gatewayPort = 4 // offset from the first node's client port

func (g gateway) start(ctx context.Context, d *deployment) error {
	if err := g.cluster.start(ctx, d); err != nil {
		return err
	}
	return d.processes.start("gateway", d.path, "redis-gateway", "--listen", d.addr(0, gatewayPort), "--endpoints", strings.Join(d.clientAddrs(), ","))
}

func (g gateway) leads(ctx context.Context, d *deployment, i int) bool {
	if i == members || !g.cluster.leads(ctx, d, i) {
		return false
	}
	conn, err := g.connect(ctx, d, i)
	if err == nil {
		conn.close()
	}
	return err == nil
}

func (gateway) connect(ctx context.Context, d *deployment, _ int) (connection, error) {
	return connectRedis(ctx, d, d.addr(0, gatewayPort), nil)
}

// libraries leaves out rueidis, whose defaults need client-side caching, which the gateway does not serve.
func (gateway) libraries() []library {
	endpoint := redisEndpoint(func(d *deployment) (string, *tls.Config) { return d.addr(0, gatewayPort), nil })
	return []library{endpoint.goRedis()}
}
