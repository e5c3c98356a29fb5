package main

import (
	"context"
	"crypto/tls"
	"errors"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	goredispool "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	rueidispool "github.com/go-redsync/redsync/v4/redis/rueidis"
	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidiscompat"

	"github.com/holdfast-lock/holdfast/internal/bench"
)

// go-redis logs every failed dial. The measurement reports the failure once.
func init() { logging.Disable() }

// redisEndpoint returns the address at which a deployment speaks the Redis protocol, and the clients' TLS configuration,
// which is nil for plain TCP.
type redisEndpoint func(d *deployment) (addr string, config *tls.Config)

// goRedis is redsync on go-redis, which takes a connection from its pool for each command.
func (endpoint redisEndpoint) goRedis() library { return library{"go-redis", endpoint.openGoRedis} }

// rueidis is redsync on rueidis, which pipelines the commands of concurrent callers.
func (endpoint redisEndpoint) rueidis() library { return library{"rueidis", endpoint.openRueidis} }

func (endpoint redisEndpoint) openGoRedis(ctx context.Context, d *deployment) (*libraryConn, error) {
	addr, config := endpoint(d)
	cl := goredis.NewClient(&goredis.Options{Addr: addr, TLSConfig: config})
	if err := cl.Ping(ctx).Err(); err != nil {
		_ = cl.Close()
		return nil, err
	}
	return redsyncConn(goredispool.NewPool(cl), func() { _ = cl.Close() }), nil
}

func (endpoint redisEndpoint) openRueidis(_ context.Context, d *deployment) (*libraryConn, error) {
	addr, config := endpoint(d)
	cl, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, TLSConfig: config})
	if err != nil {
		return nil, err
	}
	return redsyncConn(rueidispool.NewPool(rueidiscompat.NewAdapter(cl)), cl.Close), nil
}

func redsyncConn(pool redsyncredis.Pool, done func()) *libraryConn {
	caller := redsyncCaller{redsync.New(pool)}
	return &libraryConn{locker: func() bench.Locker { return caller }, done: done}
}

type redsyncCaller struct{ locks *redsync.Redsync }

// Lock waits for as long as the key is taken, as the other systems' callers do. redsync alone stops after 32 attempts.
func (c redsyncCaller) Lock(ctx context.Context, key string) (func(context.Context) error, error) {
	m := c.locks.NewMutex(key)
	err := m.LockContext(ctx)
	for isTaken(err) {
		err = m.LockContext(ctx)
	}
	if err != nil {
		return nil, err
	}

	return func(ctx context.Context) error {
		released, err := m.UnlockContext(ctx)
		if err == nil && !released {
			return errors.New("unlock: the key was not held")
		}
		return err
	}, nil
}

func isTaken(err error) bool {
	_, taken := errors.AsType[*redsync.ErrTaken](err)
	return taken
}
