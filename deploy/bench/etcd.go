package main

import (
	"context"
	"crypto/tls"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/holdfast-lock/holdfast/internal/bench"
)

// etcd is a three-member cluster with default settings.
type etcd struct {
	flags []string
	tls   *tls.Config // of the clients
}

func (e etcd) start(_ context.Context, d *deployment) error {
	var cluster []string
	for i := range members {
		cluster = append(cluster, nodeName(i)+"=http://"+d.addr(i, 1))
	}
	for i := range members {
		name, client, peer := nodeName(i), "http://"+d.addr(i, 0), "http://"+d.addr(i, 1)
		if e.tls != nil {
			client = "https://" + d.addr(i, 0)
		}
		if err := d.startServer(i, append([]string{d.path, "--name", name, "--data-dir", name,
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(cluster, ","), "--initial-cluster-state", "new"}, e.flags...)...); err != nil {
			return err
		}
	}
	return nil
}

// open returns a client with one gRPC connection per endpoint.
func (e etcd) open(d *deployment, endpoints ...string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints: endpoints, TLS: e.tls, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithContextDialer(d.client.dial)},
	})
}

func (e etcd) leads(ctx context.Context, d *deployment, i int) bool {
	probe, err := d.client.dial(ctx, d.addr(i, 0)) // gRPC would back off for a second
	if err != nil {
		return false
	}
	_ = probe.Close()
	cl, err := e.open(d, d.addr(i, 0))
	if err != nil {
		return false
	}
	defer cl.Close()
	status, err := cl.Status(ctx, d.addr(i, 0))
	return err == nil && status.Leader == status.Header.MemberId
}

func (e etcd) term(ctx context.Context, d *deployment, i int) (float64, error) {
	cl, err := e.open(d, d.addr(i, 0))
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	status, err := cl.Status(ctx, d.addr(i, 0))
	if err != nil {
		return 0, err
	}
	return float64(status.RaftTerm), nil
}

func (e etcd) connect(ctx context.Context, d *deployment, i int) (connection, error) {
	return e.session(ctx, d, d.addr(i, 0))
}

func (e etcd) libraries() []library { return []library{{open: e.connectAll}} }

func (e etcd) connectAll(ctx context.Context, d *deployment) (*libraryConn, error) {
	return e.session(ctx, d, d.clientAddrs()...)
}

// connectOne gives each job a session, and so a lease, of its own, as each job has in holdfast.
func (e etcd) connectOne(ctx context.Context, d *deployment, i int) (*jobClient, error) {
	cl, err := e.open(d, d.addr(i, 0))
	if err != nil {
		return nil, err
	}
	conn, err := etcdConn(ctx, cl)
	if err != nil {
		return nil, err
	}
	hold := func(ctx context.Context, key string) (<-chan struct{}, error) {
		session, err := newSession(ctx, cl, int64(jobLease.Seconds()))
		if err != nil {
			return nil, err
		}
		return session.Done(), concurrency.NewMutex(session, key).Lock(ctx)
	}
	return &jobClient{conn, hold}, nil
}

// session opens a client with one session.
func (e etcd) session(ctx context.Context, d *deployment, endpoints ...string) (*libraryConn, error) {
	cl, err := e.open(d, endpoints...)
	if err != nil {
		return nil, err
	}
	return etcdConn(ctx, cl)
}

// newSession grants the lease with ctx instead of using WithContext, which would end the session when ctx ends.
func newSession(ctx context.Context, cl *clientv3.Client, seconds int64) (*concurrency.Session, error) {
	lease, err := cl.Grant(ctx, seconds)
	if err != nil {
		return nil, err
	}
	return concurrency.NewSession(cl, concurrency.WithLease(lease.ID))
}

// etcdConn takes over a client, and opens one session on it. A Mutex is owned by its session, so the callers that share
// the connection must use different keys.
func etcdConn(ctx context.Context, cl *clientv3.Client) (*libraryConn, error) {
	session, err := newSession(ctx, cl, leaseSeconds)
	if err != nil {
		_ = cl.Close()
		return nil, err
	}
	return &libraryConn{locker: func() bench.Locker { return etcdCaller{session} }, done: func() {
		// Revoke the lease, or it would expire during a later measurement.
		revoke, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, _ = cl.Revoke(revoke, session.Lease())
		_ = cl.Close()
	}}, nil
}

type etcdCaller struct{ session *concurrency.Session }

func (c etcdCaller) Lock(ctx context.Context, key string) (func(context.Context) error, error) {
	m := concurrency.NewMutex(c.session, key)
	if err := m.Lock(ctx); err != nil {
		return nil, err
	}
	return m.Unlock, nil
}
