package tcp

import (
	"context"
	"errors"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A lookup that takes longer than every dial's timeout still leads to a connection.
func TestLookupOutlivesDial(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	endpoint, answer := "n1.test:"+port, make(chan struct{})
	d := NewDialer(time.Millisecond)
	defer d.CancelLookups()
	d.Resolve = func(ctx context.Context, _ string) ([]net.IPAddr, error) {
		select {
		case <-answer:
			return []net.IPAddr{{IP: net.IPv4(127, 0, 0, 2)}, {IP: net.IPv4(127, 0, 0, 1)}}, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := d.Dial(ctx, endpoint); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "lookup n1.test") {
		t.Fatalf("before the answer: %v", err)
	}
	ctx, cancel = context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	select {
	case answer <- struct{}{}: // the only answer: later lookups hang
	case <-ctx.Done():
		t.Fatal("the lookup ended with the dial")
	}
	for d.Cached(endpoint) == nil && ctx.Err() == nil {
		runtime.Gosched()
	}
	c, err := d.DialContext(ctx, "tcp", endpoint)
	if err != nil {
		t.Fatal(err)
	}
	_ = c.Close()
}

func TestAddrs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewDialer(fallbackDelay)
		for _, step := range []struct {
			name        string
			delay, took time.Duration
			ip          string
			err         error
			want        []string
		}{
			{"nothing cached", 5 * time.Second, 5 * time.Second, "10.0.0.1", nil, []string{"10.0.0.1:1"}},
			{"slow", 5 * time.Second, fallbackDelay, "10.0.0.2", nil, []string{"10.0.0.1:1"}},
			{"failure after a late answer", 0, 0, "", errors.New("server misbehaving"), []string{"10.0.0.2:1"}},
			{"fast", 0, 0, "10.0.0.3", nil, []string{"10.0.0.3:1"}},
			{"no such host", 0, 0, "", &net.DNSError{IsNotFound: true}, nil},
			{"failure after no such host", 0, 0, "", errors.New("server misbehaving"), nil},
			{"slow after no such host", 5 * time.Second, fallbackDelay, "10.0.0.4", nil, nil},
			{"failure after the name has returned", 0, 0, "", errors.New("server misbehaving"), []string{"10.0.0.4:1"}},
		} {
			d.Resolve = func(context.Context, string) ([]net.IPAddr, error) {
				time.Sleep(step.delay)
				if step.err != nil {
					return nil, step.err
				}
				return []net.IPAddr{{IP: net.ParseIP(step.ip)}, {IP: net.ParseIP(step.ip)}}, nil
			}
			begin := time.Now()
			got, err := d.Addrs(t.Context(), "n1.test:1")
			if !slices.Equal(got, step.want) || (err != nil) != (got == nil) || time.Since(begin) != step.took {
				t.Errorf("%s: %q, %v after %v", step.name, got, err, time.Since(begin))
			}
			time.Sleep(step.delay)
			synctest.Wait()
		}
	})
}

// pausingContext delays the caller of Err, as if its goroutine were preempted there.
type pausingContext struct{ context.Context }

func (c pausingContext) Err() error {
	time.Sleep(time.Second)
	return c.Context.Err()
}

// The name exists again just after Addrs has stopped waiting. That must not bring back its former addresses.
func TestAnswerJustAfterTheFallbackDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const endpoint = "n1.test:1"
		d := NewDialer(fallbackDelay)
		d.Remember(endpoint, "10.0.0.1:1")
		d.Resolve = func(context.Context, string) ([]net.IPAddr, error) { return nil, &net.DNSError{IsNotFound: true} }
		d.Refresh(t.Context(), endpoint)

		d.Resolve = func(context.Context, string) ([]net.IPAddr, error) {
			time.Sleep(fallbackDelay + time.Millisecond)
			return []net.IPAddr{{IP: net.IPv4(10, 0, 0, 2)}}, nil
		}
		got, err := d.Addrs(pausingContext{t.Context()}, endpoint)
		if !slices.Equal(got, []string{"10.0.0.2:1"}) {
			t.Errorf("got %q, %v", got, err)
		}
	})
}
