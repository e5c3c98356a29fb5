//go:build integration && nightly

package main

import (
	"context"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	redsyncredis "github.com/go-redsync/redsync/v4/redis"

	"github.com/holdfast-lock/holdfast/internal/bench"
)

func TestCompareLibraries(t *testing.T) {
	t.Parallel()
	compareBriefly(t, "-parts libraries -rows 1x8,4x1/1 -systems holdfast,bolt,tls -node-flags-b --max-batch-ops=4",
		`\| callers \| holdfast \| holdfast B \| holdfast, bolt \| holdfast, TLS \| B / holdfast \|`,
		`\| 8 on one client( \| `+figure+`){5} \|`, `\| 4 on one key, held 1 ms( \| `+figure+`){5} \|`)
}

func TestCompareRedisLibraries(t *testing.T) {
	if _, err := exec.LookPath("redis-server"); err != nil {
		t.Skip(err)
	}
	compareBriefly(t, "-parts libraries -rows 2x1 -systems gateway,redis",
		`\| holdfast, Redis gateway, go-redis \| Redis, in memory, go-redis \| Redis, in memory, rueidis \|`,
		`\| 2 clients( \| `+figure+`){3} \|`)
}

// A command line that does not name the part "libraries" measures what it did in every release.
func TestEachPartHasItsStandardRows(t *testing.T) {
	c := comparison{progress: io.Discard}
	defer c.clean()
	if err := c.configure(t.Context(), []string{"-holdfast", holdfastPath}); err != nil {
		t.Fatal(err)
	}
	if slices.Contains(c.parts, partLibraries) || !slices.Equal(c.rows, allRows) || !slices.Equal(c.libraryRows, libraryRows) {
		t.Errorf("the defaults are the parts %v, with the rows %v and %v", c.parts, c.rows, c.libraryRows)
	}
}

func TestUnequalClientsAreReported(t *testing.T) {
	for _, test := range []struct {
		part  string
		other system
		want  bool
	}{
		{partRows, etcd{}, true},
		{partRows, zookeeper{}, true},
		{partNetwork, etcd{}, true},
		{partRows, &redis{}, false},
		{partLibraries, etcd{}, false},
	} {
		c := comparison{systems: []entry{{id: "holdfast", system: &holdfast{}}, {id: "other", system: test.other}}}
		for _, e := range c.systems {
			c.add(cell{e.id, test.part, single}, figures{pairsPerSecond: 1}, nil)
		}
		var out strings.Builder
		c.print(t.Context(), &out)
		if got := strings.Contains(out.String(), "-parts libraries"); got != test.want {
			t.Errorf("%s with %T: the output has the note: %t, want %t", test.part, test.other, got, test.want)
		}
	}
}

// semaphore admits as many callers as its capacity, whatever their keys.
type semaphore chan struct{}

func (s semaphore) Lock(context.Context, string) (func(context.Context) error, error) {
	s <- struct{}{}
	return func(context.Context) error {
		<-s
		return nil
	}, nil
}

func TestCallersOfOneKeyMustExcludeEachOther(t *testing.T) {
	for name, test := range map[string]struct {
		admitted, keys int
		want           error
	}{
		"one holder":              {1, 1, nil},
		"two holders of one key":  {2, 1, errOverlap},
		"two holders of two keys": {2, 2, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			const holds = 100
			locks := make(semaphore, test.admitted)
			conn := libraryConn{locker: func() bench.Locker { return locks }, hold: sharedHold}
			callers := newCallers(row{2, 1, test.keys})
			var m meter
			time.AfterFunc(holds*sharedHold, func() { m.stopped.Store(true) })
			conn.drive(t.Context(), &m, callers)

			if !errors.Is(m.err(), test.want) {
				t.Errorf("%s: got the error %v, want %v", name, m.err(), test.want)
			}
			pairs := int(callers[0].pairs.Load() + callers[1].pairs.Load())
			if want := holds * test.keys; pairs < want || pairs > want+len(callers) {
				t.Errorf("%s: counted %d pairs, want %d and at most one more for each caller", name, pairs, want)
			}
		})
	}
}

func TestOverlapGivesNoFigures(t *testing.T) {
	t.Parallel()
	d := deployHoldfast(t, loopback())
	defer d.remove()

	broken := library{open: func(context.Context, *deployment) (*libraryConn, error) {
		return &libraryConn{locker: func() bench.Locker { return make(semaphore, 1) }, done: func() {}}, nil
	}}
	f, err := broken.measure(t.Context(), d, row{16, 1, 1}, 0, 100*time.Millisecond)
	if f != nil || !errors.Is(err, errOverlap) {
		t.Errorf("got %v, %v; want only an overlap", f, err)
	}
}

func TestNoErrorHidesAnOverlap(t *testing.T) {
	for _, failures := range [][]error{{io.EOF, errOverlap}, {errOverlap, io.EOF}} {
		var m meter
		for _, err := range failures {
			m.fail(err)
		}
		if err := m.err(); !errors.Is(err, errOverlap) {
			t.Errorf("after %q, got %v", failures, err)
		}
	}
}

// busyRedis has one key, which is taken until a given time. No release finds it held.
type busyRedis struct {
	redsyncredis.Conn
	until time.Time
	err   error
}

func (r busyRedis) SetNX(string, string, time.Duration) (bool, error) {
	return r.err == nil && time.Now().After(r.until), r.err
}
func (busyRedis) Eval(*redsyncredis.Script, ...any) (any, error) { return int64(0), nil }
func (busyRedis) Close() error                                   { return nil }

type poolOf struct{ conn redsyncredis.Conn }

func (p poolOf) Get(context.Context) (redsyncredis.Conn, error) { return p.conn, nil }

func TestRedsyncWaitsOnlyForATakenKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lock := func(timeout time.Duration, failure error) (func(context.Context) error, error) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			pool := poolOf{busyRedis{until: time.Now().Add(time.Minute), err: failure}}
			return redsyncConn(pool, nil).locker().Lock(ctx, "key")
		}

		unlock, err := lock(time.Hour, nil)
		if err != nil {
			t.Fatalf("a wait of a minute failed: %v", err)
		}
		if unlock(t.Context()) == nil {
			t.Error("an unlock that freed nothing succeeded")
		}
		if _, err := lock(30*time.Second, nil); err == nil {
			t.Error("the wait outlasted its context")
		}
		if _, err := lock(time.Hour, io.EOF); !errors.Is(err, io.EOF) {
			t.Errorf("with a broken connection, got %v", err)
		}
	})
}
