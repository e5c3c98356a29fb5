package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/holdfast-lock/holdfast/internal/bench"
)

// zookeeper is a three-server ensemble with the timeouts of the sample configuration. Its limit of 60
// connections per address is lifted, and its HTTP server, which needs a port of its own, is off.
type zookeeper struct{}

func (zookeeper) start(_ context.Context, d *deployment) error {
	for i := range members {
		data := filepath.Join(d.dir, nodeName(i))
		config := fmt.Sprintf("tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxClientCnxns=0\nadmin.enableServer=false\n"+
			"dataDir=%s\nclientPortAddress=%s\nclientPort=%d\n", data, d.servers[i].ip, d.portOf(i, 0))
		for j := range members {
			config += fmt.Sprintf("server.%d=%s:%d\n", j+1, d.addr(j, 1), d.portOf(j, 2))
		}
		file := data + ".cfg"
		if err := errors.Join(os.Mkdir(data, 0o755),
			os.WriteFile(filepath.Join(data, "myid"), fmt.Appendf(nil, "%d\n", i+1), 0o644),
			os.WriteFile(file, []byte(config), 0o644)); err != nil {
			return err
		}
		// Both env and the script exec their command, so the process is the JVM.
		if err := d.startServer(i, "env", "ZOO_LOG_DIR="+data, d.path, "start-foreground", file); err != nil {
			return err
		}
	}
	return nil
}

func (zookeeper) leads(ctx context.Context, d *deployment, i int) bool {
	conn, err := d.client.dial(ctx, d.addr(i, 0))
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, _ = io.WriteString(conn, "srvr")
	status, _ := io.ReadAll(conn)
	return bytes.Contains(status, []byte("Mode: leader"))
}

func (z zookeeper) connect(ctx context.Context, d *deployment, i int) (connection, error) {
	return z.session(ctx, d, d.addr(i, 0))
}

func (z zookeeper) libraries() []library { return []library{{open: z.connectAll}} }

func (z zookeeper) connectAll(ctx context.Context, d *deployment) (*libraryConn, error) {
	return z.session(ctx, d, d.clientAddrs()...)
}

// session opens a session, which is connected to one of the servers at a time.
func (zookeeper) session(ctx context.Context, d *deployment, servers ...string) (*libraryConn, error) {
	dial := func(_, addr string, timeout time.Duration) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		return d.client.dial(ctx, addr)
	}
	conn, events, err := zk.Connect(servers, requestTimeout, zk.WithDialer(dial), zk.WithLogger(discardLogger{}))
	if err != nil {
		return nil, err
	}
	for conn.State() != zk.StateHasSession {
		select {
		case <-events:
		case <-ctx.Done():
			conn.Close()
			return nil, ctx.Err()
		}
	}
	return &libraryConn{locker: func() bench.Locker { return zkCaller{conn} }, done: conn.Close}, nil
}

type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}

type zkCaller struct{ conn *zk.Conn }

// Lock uses the lock recipe from ZooKeeper's documentation. Only closing the session cancels the wait.
func (c zkCaller) Lock(_ context.Context, key string) (func(context.Context) error, error) {
	l := zk.NewLock(c.conn, "/"+key, zk.WorldACL(zk.PermAll))
	if err := l.Lock(); err != nil {
		return nil, err
	}
	return func(context.Context) error { return l.Unlock() }, nil
}
