//go:build integration

package tests

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// acquireSoon follows the advice for Go under "Fail sooner in an outage".
func acquireSoon(ctx context.Context, cl *client.Client, limit time.Duration) (*client.Lock, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return cl.Acquire(ctx, "soon", client.WithWait(0))
}

// failSoonerFigures returns how long the manual says that a wait of 0 takes in an outage, and that a cancel may take.
func failSoonerFigures(t *testing.T) (uncanceled, cancel time.Duration) {
	_, section, _ := strings.Cut(read(t, "docs/clients.md"), "### Fail sooner in an outage\n")
	if !strings.Contains(section, "| Go | a context with a deadline for `Acquire`.") {
		t.Fatal("the manual's advice for Go is no longer what acquireSoon does")
	}
	figure := func(pattern string) time.Duration {
		d, err := time.ParseDuration(strings.Join(matches(pattern, section), "") + "s")
		if err != nil {
			t.Fatalf("the manual has no figure for %q: %v", pattern, err)
		}
		return d
	}
	return figure(`fails only after (\d+) s`), figure(`can take up to (\d+) s more`)
}

func TestGoFailsSoonerInAnOutage(t *testing.T) {
	const limit = 200 * time.Millisecond
	uncanceled, cancel := failSoonerFigures(t)
	for name, outage := range map[string]struct {
		begin, end func(*virtual.Node)
		age        time.Duration // how long the outage has lasted at the call
	}{
		"just frozen":  {(*virtual.Node).Freeze, (*virtual.Node).Thaw, 0},
		"long frozen":  {(*virtual.Node).Freeze, (*virtual.Node).Thaw, 20 * time.Second},
		"killed":       {(*virtual.Node).Kill, (*virtual.Node).Start, time.Second},
		"power is off": {(*virtual.Node).PowerOff, (*virtual.Node).Start, 0},
	} {
		// attempt returns how long an acquire takes to fail, and checks that it leaves no key held after the outage.
		attempt := func(t *testing.T, acquire func(context.Context, *client.Client) (*client.Lock, error)) (took time.Duration) {
			virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
				cl := c.Client()
				for _, n := range c.Nodes {
					outage.begin(n)
				}
				time.Sleep(outage.age)

				start := time.Now()
				_, err := acquire(t.Context(), cl)
				took = time.Since(start)
				if err == nil || errors.Is(err, client.ErrTimeout) {
					t.Errorf("got %v, want an error that does not report the key as taken", err)
				}

				for _, n := range c.Nodes {
					outage.end(n)
				}
				requireFree(t, c, "soon")
			})
			return took
		}

		t.Run(name, func(t *testing.T) {
			plain := attempt(t, func(ctx context.Context, cl *client.Client) (*client.Lock, error) {
				return cl.Acquire(ctx, "soon", client.WithWait(0))
			})
			if plain.Round(time.Second) != uncanceled {
				t.Errorf("without a deadline it failed after %v, want %v", plain, uncanceled)
			}
			advised := attempt(t, func(ctx context.Context, cl *client.Client) (*client.Lock, error) {
				return acquireSoon(ctx, cl, limit)
			})
			if advised > limit+cancel {
				t.Errorf("with a deadline it failed after %v, want at most %v", advised, limit+cancel)
			}
		})
	}
}

func TestGoDeadlineSparesAHealthyCluster(t *testing.T) {
	virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
		cl := c.Client()
		lock, err := acquireSoon(t.Context(), cl, virtual.Prompt)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * client.DefaultLease)
		if err := context.Cause(lock.Context()); err != nil {
			t.Errorf("the deadline has stopped the work: %v", err)
		}
		if _, err := acquireSoon(t.Context(), cl, virtual.Prompt); !errors.Is(err, client.ErrTimeout) {
			t.Errorf("got %v for a key that is taken, want a timeout", err)
		}
		if err := lock.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestGoShortDeadlineLeavesNoKeyHeld lets the deadline pass at each stage of an acquire. With the slow disk, the grant
// arrives after the call has returned.
func TestGoShortDeadlineLeavesNoKeyHeld(t *testing.T) {
	virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
		cl := c.Client()
		for limit := time.Duration(0); ; limit += 100 * time.Microsecond {
			lock, err := acquireSoon(t.Context(), cl, limit)
			if err == nil {
				if err := lock.Release(t.Context()); err != nil {
					t.Fatal(err)
				}
				break
			}
			if limit > virtual.Prompt {
				t.Fatalf("no grant within %v: %v", limit, err)
			}
			requireFree(t, c, "soon")
		}

		for _, n := range c.Nodes {
			n.PauseDisk(time.Second)
		}
		if _, err := acquireSoon(t.Context(), cl, virtual.Prompt); !errors.Is(err, client.ErrIndeterminate) {
			t.Errorf("got %v with a slow disk, want an unknown outcome", err)
		}
		requireFree(t, c, "soon")
	})
}
