package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/bench"
)

// etcd is a three-member cluster with default settings. Each member gets a third of the cores, like the
// nodes of "holdfast dev", which makes etcd faster too.
type etcd struct {
	path string
	port int
}

const members = 3

func (e *etcd) start(_ context.Context, p *processes, port int) error {
	e.port = port
	if os.Getenv("GOMAXPROCS") == "" {
		p.env = []string{fmt.Sprint("GOMAXPROCS=", max(runtime.GOMAXPROCS(0)/members, 1))}
	}
	var cluster []string
	for i := range members {
		cluster = append(cluster, fmt.Sprintf("e%d=http://127.0.0.1:%d", i, port+members+i))
	}
	for i := range members {
		name, client, peer := fmt.Sprintf("e%d", i), fmt.Sprintf("http://127.0.0.1:%d", port+i), fmt.Sprintf("http://127.0.0.1:%d", port+members+i)
		if err := p.start(name, e.path, "--name", name, "--data-dir", name,
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(cluster, ","), "--initial-cluster-state", "new"); err != nil {
			return err
		}
	}
	return nil
}

// sharedClients is the number of client handles that the workers of etcd and ZooKeeper share.
const sharedClients = 8

func (*etcd) connections() string {
	return fmt.Sprintf("%d gRPC clients, each connected to all %d members, multiplexed", sharedClients, members)
}

// callers gives each worker its own session, because an etcd Mutex is owned by a session.
func (e *etcd) callers(ctx context.Context, workers int) (_ func(int) bench.Locker, _ func(), err error) {
	var clients []*clientv3.Client
	done := func() {
		for _, cl := range clients {
			_ = cl.Close() // the sessions' leases are left to expire
		}
	}
	defer func() {
		if err != nil {
			done()
		}
	}()
	var endpoints []string
	for i := range members {
		endpoints = append(endpoints, fmt.Sprintf("127.0.0.1:%d", e.port+i))
	}
	sessions := make([]*concurrency.Session, workers)
	for i := range sessions {
		if i < sharedClients {
			cl, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
			if err != nil {
				return nil, nil, err
			}
			clients = append(clients, cl)
		}
		// Grant the lease with ctx instead of using WithContext, which would end the session when ctx
		// ends.
		cl := clients[i%sharedClients]
		lease, err := cl.Grant(ctx, 60)
		if err != nil {
			return nil, nil, err
		}
		if sessions[i], err = concurrency.NewSession(cl, concurrency.WithLease(lease.ID)); err != nil {
			return nil, nil, err
		}
	}
	return func(i int) bench.Locker { return etcdCaller{sessions[i]} }, done, nil
}

type etcdCaller struct{ session *concurrency.Session }

func (c etcdCaller) Lock(ctx context.Context, key string) (func(context.Context) error, error) {
	m := concurrency.NewMutex(c.session, key)
	if err := m.Lock(ctx); err != nil {
		return nil, err
	}
	return m.Unlock, nil
}
