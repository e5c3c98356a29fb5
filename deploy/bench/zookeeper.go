package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/bench"
)

// zookeeper is a three-server ensemble.
type zookeeper struct {
	path string // of zkServer.sh
	port int
}

func (z *zookeeper) start(_ context.Context, p *processes, port int) error {
	z.port = port
	for i := range members {
		name := fmt.Sprintf("z%d", i+1)
		data := filepath.Join(p.dir, name)
		config := fmt.Sprintf("tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxClientCnxns=0\nadmin.enableServer=false\n"+
			"dataDir=%s\nclientPortAddress=127.0.0.1\nclientPort=%d\n", data, port+i)
		for j := range members {
			config += fmt.Sprintf("server.%d=127.0.0.1:%d:%d\n", j+1, port+members+j, port+2*members+j)
		}
		file := data + ".cfg"
		if err := os.Mkdir(data, 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(data, "myid"), fmt.Appendf(nil, "%d\n", i+1), 0o644); err != nil {
			return err
		}
		if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
			return err
		}
		if err := p.start(name, "env", "ZOO_LOG_DIR="+data, z.path, "start-foreground", file); err != nil {
			return err
		}
	}
	return nil
}

func (*zookeeper) connections() string {
	return fmt.Sprintf("%d, pipelined, shared by all workers", sharedClients)
}

func (z *zookeeper) callers(ctx context.Context, workers int) (func(int) bench.Locker, func(), error) {
	var servers []string
	for i := range members {
		servers = append(servers, fmt.Sprintf("127.0.0.1:%d", z.port+i))
	}
	var conns []*zk.Conn
	done := func() {
		for _, c := range conns {
			c.Close()
		}
	}
	for range min(workers, sharedClients) {
		c, events, err := zk.Connect(servers, 10*time.Second, zk.WithLogger(discardLogger{}))
		if err != nil {
			done()
			return nil, nil, err
		}
		conns = append(conns, c)
		for c.State() != zk.StateHasSession {
			select {
			case <-events:
			case <-ctx.Done():
				done()
				return nil, nil, ctx.Err()
			}
		}
	}
	return func(i int) bench.Locker { return zkCaller{conns[i%len(conns)]} }, done, nil
}

type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}

type zkCaller struct{ conn *zk.Conn }

// Lock uses the lock recipe from ZooKeeper's documentation. The wait cannot be canceled, so at the end
// of a run each worker acquires the lock once more.
func (c zkCaller) Lock(ctx context.Context, key string) (func(context.Context) error, error) {
	l := zk.NewLock(c.conn, "/"+strings.ReplaceAll(key, "/", "-"), zk.WorldACL(zk.PermAll))
	if err := l.Lock(); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		_ = l.Unlock()
		return nil, ctx.Err()
	}
	return func(context.Context) error { return l.Unlock() }, nil
}
