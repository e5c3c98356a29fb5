// Package adapter defines the messages between the conformance suite and an adapter, and the main loop
// of an adapter that is written in Go. The suite's README specifies the protocol.
package adapter

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
)

// A Command is one line of an adapter's input.
type Command struct {
	ID        int      `json:"id"`
	Op        string   `json:"op"`
	Endpoints []string `json:"endpoints,omitempty"`
	Cluster   string   `json:"cluster,omitempty"`
	Secret    string   `json:"secret,omitempty"`
	CA        string   `json:"ca,omitempty"`
	ConnectMS int      `json:"connect_timeout_ms,omitempty"`
	Key       string   `json:"key"`
	Keys      []string `json:"keys,omitempty"`
	WaitMS    int      `json:"wait_ms"`
	LeaseMS   int      `json:"lease_ms"`
	PeriodMS  int      `json:"period_ms"`
	Listed    bool     `json:"listed,omitempty"`
	UnsetWait bool     `json:"unset_wait,omitempty"`
	Retry     bool     `json:"retry,omitempty"`
	Limit     int      `json:"limit,omitempty"`
	Shared    bool     `json:"shared,omitempty"`
	Value     string   `json:"value,omitempty"`
	AtLeastMS int      `json:"at_least_ms,omitempty"`
	AtMostMS  int      `json:"at_most_ms,omitempty"`
	NoRenew   bool     `json:"no_renew,omitempty"`
	Forget    bool     `json:"forget,omitempty"`
	Unwatched bool     `json:"unwatched,omitempty"`
	Target    int      `json:"target,omitempty"`
	Token     uint64   `json:"token,string,omitempty"`
	DelayMS   int      `json:"delay_ms,omitempty"`
	Fail      bool     `json:"fail,omitempty"`
	Threads   int      `json:"threads,omitempty"`
	Hooks     bool     `json:"hooks,omitempty"`

	ReleaseOnClose bool   `json:"release_on_close,omitempty"`
	Cert           string `json:"cert,omitempty"`
	PrivateKey     string `json:"private_key,omitempty"`
}

// SetEnv puts the endpoints and TLS files of an open command into this process's environment.
func (c Command) SetEnv() error {
	return errors.Join(
		os.Setenv("HOLDFAST_ENDPOINTS", strings.Join(c.Endpoints, ",")),
		os.Setenv("HOLDFAST_TLS_CA", c.CA),
		os.Setenv("HOLDFAST_TLS_CERT", c.Cert),
		os.Setenv("HOLDFAST_TLS_KEY", c.PrivateKey),
	)
}

// A Reply is one line of an adapter's output.
type Reply struct {
	ID      int      `json:"id,omitempty"`
	Lost    int      `json:"lost,omitempty"`
	Error   string   `json:"error,omitempty"`
	Message string   `json:"message,omitempty"`
	Token   uint64   `json:"token,string,omitempty"`
	Slot    int      `json:"slot,omitempty"`
	Held    bool     `json:"held,omitempty"`
	Ran     bool     `json:"ran,omitempty"`
	Holders []Holder `json:"holders,omitzero"`
	Events  []string `json:"events,omitempty"`
}

// A Holder is one element of the reply to a watch.
type Holder struct {
	Token uint64 `json:"token,string"`
	Value string `json:"value"`
}

// The kinds of error.
const (
	Timeout       = "timeout"
	Busy          = "busy"
	Indeterminate = "indeterminate"
	NotHeld       = "not_held"
	Refused       = "refused"
	Unavailable   = "unavailable"
	Cancelled     = "cancelled"
	Closed        = "closed"
	UnknownRun    = "unknown_run"
	NotRecorded   = "not_recorded"
	Failed        = "failed"
	Unimplemented = "unimplemented"
)

// Events records what a client's hooks report. The zero value is ready for use.
type Events struct {
	mu   sync.Mutex
	list []string
}

// Add records an event.
func (e *Events) Add(event string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = append(e.list, event)
}

// Done records the end of a call.
func (e *Events) Done(op, key string, ok bool) {
	e.Add(op + " " + key + " " + map[bool]string{true: "ok", false: "failed"}[ok])
}

// Reply answers the command "events".
func (e *Events) Reply() Reply {
	e.mu.Lock()
	defer e.mu.Unlock()
	return Reply{Events: e.list}
}

// A Handler executes a command and returns its last reply. It writes any other lines with emit.
// ctx ends when a cancel command names the command.
type Handler func(ctx context.Context, cmd Command, emit func(Reply)) Reply

// Serve runs each command from in on its own goroutine, until in ends.
func Serve(in io.Reader, out io.Writer, handle Handler) error {
	var mu sync.Mutex
	emit := func(r Reply) {
		mu.Lock()
		defer mu.Unlock()
		_ = json.NewEncoder(out).Encode(r) // fails only once the suite has gone
	}
	cancels := map[int]context.CancelFunc{}
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		var cmd Command
		if err := json.Unmarshal(lines.Bytes(), &cmd); err != nil {
			return fmt.Errorf("parse command: %w", err)
		}
		if cmd.Op == "cancel" {
			if cancel := cancels[cmd.Target]; cancel != nil {
				cancel()
			}
			emit(Reply{ID: cmd.ID})
			continue
		}
		if cmd.Op == "spin" {
			emit(Reply{ID: cmd.ID})
			spin(cmd.Threads, time.Now().Add(time.Duration(cmd.WaitMS)*time.Millisecond))
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancels[cmd.ID] = cancel
		go func() {
			reply := handle(ctx, cmd, emit)
			reply.ID = cmd.ID
			emit(reply)
		}()
	}
	return lines.Err()
}

// spin starts goroutines that compute until the given time.
func spin(goroutines int, until time.Time) {
	for range goroutines {
		go func() {
			for time.Now().Before(until) {
			}
		}()
	}
}
