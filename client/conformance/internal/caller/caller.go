// Package caller implements the caller programs of the conformance suite in Go: one that uses
// the Go client, and one that uses the HTTP API with nothing but net/http.
//
// Each other language has an executable such as client/python/conformance/caller. It works from any directory,
// builds what it needs outside the tracked tree, and exits with status 127 if its toolchain is missing. ENDPOINTS
// is a comma-separated list.
//
// "caller count ENDPOINTS KEY" repeats these steps, and exits with status 0 when stdin ends. The test
// is the fenced resource at the other end of stdin and stdout.
//
//  1. Enter the client's usual scoped lock on "KEY", with a wait of 30 s and a lease of 3 s.
//  2. Print "read TOKEN" and read a line: the counter's value, or "stale".
//  3. Unless it was "stale", print "write TOKEN VALUE+1" and read a line: "ok" or "stale".
//  4. Leave the lock. After any of the client's own errors, start again.
//
// "caller fresh ENDPOINTS PREFIX" enters the scoped lock on "PREFIX0", "PREFIX1" and so on, with the default
// options and a pause of 5 ms, until it is killed. It prints each token on a line. Any error is fatal.
//
// "caller bench ENDPOINTS CALLERS SECONDS" runs "CALLERS" concurrent callers on one client. Each locks
// and unlocks a key of its own, with the default options. After one second of warm-up it counts the
// completed pairs for "SECONDS" seconds, prints the pairs per second as one number, and exits. Any
// error is fatal.
//
// A further argument of "bench" replaces the pair with another call. "function" is the function form, and "once" is a once
// with a period of 1 s, both with a new key each time. "skip" is a once with a period of 10 minutes on the caller's own key.
package caller

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

// A Locker calls f with the token of a lock on key, and releases the lock. It waits up to 30 s.
type Locker func(key string, lease time.Duration, f func(token uint64)) error

// A Client has the calls of one interface.
type Client struct {
	WithLock Locker
	// Once completes a job that does nothing, unless it has succeeded within the period.
	Once func(key string, period time.Duration) (ran bool, err error)
}

// Native returns a Client that uses the Go client.
func Native(endpoints []string) (Client, error) {
	cl, err := client.Open(context.Background(), endpoints)
	return Client{
		WithLock: func(key string, lease time.Duration, f func(uint64)) error {
			return cl.Do(context.Background(), key, func(ctx context.Context) error {
				f(client.Token(ctx))
				return nil
			}, client.WithLease(lease))
		},
		Once: func(key string, period time.Duration) (bool, error) {
			return cl.Once(context.Background(), key, period, func(context.Context) error { return nil })
		},
	}, err
}

// Main runs the caller program with the given arguments.
func Main(args []string, open func(endpoints []string) (Client, error)) error {
	usage := errors.New("usage: caller count ENDPOINTS KEY | caller fresh ENDPOINTS PREFIX | caller bench ENDPOINTS CALLERS SECONDS [FORM]")
	if len(args) < 3 {
		return usage
	}
	cl, err := open(strings.Split(args[1], ","))
	if err != nil {
		return err
	}
	if args[0] == "count" && len(args) == 3 {
		count(cl.WithLock, args[2])
		return nil
	}
	if args[0] == "fresh" && len(args) == 3 {
		return fresh(cl.WithLock, args[2])
	}
	if args[0] != "bench" || len(args) < 4 {
		return usage
	}
	callers, err1 := strconv.Atoi(args[2])
	length, err2 := time.ParseDuration(args[3] + "s")
	call := cl.forms()[strings.Join(args[4:], " ")]
	if err1 != nil || err2 != nil || call == nil {
		return usage
	}
	return bench(call, callers, length)
}

// forms returns the calls of bench by name. Each gets its caller's key, and the number of its call.
func (c Client) forms() map[string]func(key string, n int) error {
	lock := func(key string) error { return c.WithLock(key, client.DefaultLease, func(uint64) {}) }
	once := func(key string, period time.Duration, due bool) error {
		ran, err := c.Once(key, period)
		if err == nil && ran != due {
			return fmt.Errorf("once %q: ran is %t", key, ran)
		}
		return err
	}
	return map[string]func(string, int) error{
		"":         func(key string, _ int) error { return lock(key) },
		"function": func(key string, n int) error { return lock(fmt.Sprint(key, "/", n)) },
		"once":     func(key string, n int) error { return once(fmt.Sprint(key, "/", n), time.Second, true) },
		"skip":     func(key string, n int) error { return once(key, 10*time.Minute, n == 0) },
	}
}

func fresh(withLock Locker, prefix string) error {
	for i := 0; ; i++ {
		if err := withLock(fmt.Sprint(prefix, i), client.DefaultLease, func(token uint64) { fmt.Println(token) }); err != nil {
			return err
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func count(withLock Locker, key string) {
	ended := false
	ask := func(words ...any) (answer string) {
		fmt.Println(words...)
		_, err := fmt.Scanln(&answer)
		ended = err != nil
		return answer
	}
	for !ended {
		err := withLock(key, 3*time.Second, func(token uint64) {
			if value, err := strconv.Atoi(ask("read", token)); err == nil {
				ask("write", token, value+1)
			}
		})
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			time.Sleep(50 * time.Millisecond)
		}
	}
}

func bench(call func(key string, n int) error, callers int, length time.Duration) error {
	var pairs atomic.Int64
	start := time.Now().Add(time.Second)
	results := make(chan error, callers)
	for i := range callers {
		go func() {
			key := fmt.Sprintf("bench/%d/%d", os.Getpid(), i)
			for n := 0; ; n++ {
				err := call(key, n)
				if since := time.Since(start); err != nil || since >= length {
					results <- err
					return
				} else if since >= 0 {
					pairs.Add(1)
				}
			}
		}()
	}
	for range callers {
		if err := <-results; err != nil {
			return err
		}
	}
	fmt.Println(float64(pairs.Load()) / length.Seconds())
	return nil
}
