package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
)

// Local is a cluster of one node on free loopback ports, for users' tests.
type Local struct {
	*Node
	ClientAddr, AdminAddr, HTTPAddr string
}

// LocalDefaults returns the default settings of a [Local]. Without peers, the node can hold its
// election at once, and no pause costs it the leadership. The long store timeout outlasts a busy disk.
func LocalDefaults() cluster.Config {
	c := cluster.DefaultConfig()
	c.NodeID = "n1"
	c.ClusterName = "dev"
	c.HeartbeatTimeout = 20 * time.Millisecond
	c.CommitTimeout = 20 * time.Millisecond
	c.StoreTimeout = time.Minute
	c.ProposeTimeout = time.Minute
	return c
}

// StartLocal starts a node in an empty data directory, and waits until it serves clients. It replaces the addresses
// and the peers in cfg. Each port is bound once and never released, so no other process can take it.
func StartLocal(ctx context.Context, cfg Config) (*Local, error) {
	var ln Listeners
	c := &cfg.Cluster
	closeAll := func() {
		ln.Close()
		if c.PeerListener != nil {
			_ = c.PeerListener.Close()
		}
	}
	for _, port := range []struct {
		listener *net.Listener
		addr     *string
	}{
		{&ln.Client, &c.AdvertiseClientAddr}, {&ln.Admin, &c.AdvertiseAdminAddr},
		{&ln.HTTP, &c.AdvertiseHTTPAddr}, {&c.PeerListener, &c.AdvertisePeerAddr},
	} {
		l, err := frontend.Listen("127.0.0.1:0")
		if err != nil {
			closeAll()
			return nil, err
		}
		*port.listener = l
		*port.addr = l.Addr().String()
	}
	c.PeerAddr = c.AdvertisePeerAddr
	c.Peers = []cluster.Peer{{ID: c.NodeID, Addr: c.AdvertisePeerAddr}}
	n, err := Open(cfg)
	if err == nil {
		err = n.Start(ln)
	}
	if err != nil {
		closeAll()
		return nil, err
	}
	if err := n.awaitReady(ctx); err != nil {
		return nil, errors.Join(err, n.Kill())
	}
	return &Local{n, c.AdvertiseClientAddr, c.AdvertiseAdminAddr, c.AdvertiseHTTPAddr}, nil
}

func (n *Node) awaitReady(ctx context.Context) error {
	poll := time.NewTicker(2 * time.Millisecond)
	defer poll.Stop()
	for {
		notReady := n.Cluster.Ready()
		if notReady == nil {
			return nil
		}
		select {
		case <-poll.C:
		case err := <-n.failed:
			return err
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", notReady, context.Cause(ctx))
		}
	}
}
