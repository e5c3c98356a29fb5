package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/bench"
)

// redisServer is a single in-memory Redis, without replication or persistence.
type redisServer struct {
	path string
	port int
}

func (r *redisServer) start(_ context.Context, p *processes, port int) error {
	r.port = port
	return p.start("redis", r.path, "--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--save", "", "--appendonly", "no")
}

func (*redisServer) connections() string {
	return "one per worker (256 for 256 clients), not pipelined; not a like-for-like comparison"
}

func (r *redisServer) callers(_ context.Context, workers int) (func(int) bench.Locker, func(), error) {
	cl := redis.NewClient(&redis.Options{Addr: fmt.Sprintf("127.0.0.1:%d", r.port), PoolSize: workers})
	caller := &redisCaller{cl: cl}
	return func(int) bench.Locker { return caller }, func() { _ = cl.Close() }, nil
}

type redisCaller struct {
	cl   *redis.Client
	last atomic.Int64
}

// releaseScript deletes the key only if it still has the caller's token.
var releaseScript = redis.NewScript(`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`)

// Lock tries once. Redis has no wait queue, and polling would not be equivalent to one.
func (c *redisCaller) Lock(ctx context.Context, key string) (func(context.Context) error, error) {
	token := c.last.Add(1)
	ok, err := c.cl.SetNX(ctx, key, token, 30*time.Second).Result()
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errors.New("lock is held by another client")
	}
	return func(ctx context.Context) error {
		n, err := releaseScript.Run(ctx, c.cl, []string{key}, token).Int()
		if err == nil && n != 1 {
			err = errors.New("lock is no longer held")
		}
		return err
	}, nil
}
