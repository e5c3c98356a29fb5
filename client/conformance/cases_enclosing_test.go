//go:build linux

package conformance

import (
	"fmt"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// wrappedKey needs escaping in the environment.
	wrappedKey = "a b&key=%+é"
	// wrapperOwner does not fit a signed or a floating-point number.
	wrapperOwner = 1<<63 + 1
)

// enclosingCases are about a program under "holdfast lock", whose grant has token 7.
var enclosingCases = []testCase{
	{"enclosing-lock:refused", func(c *trial) {
		n := c.wrapped(processID(os.Getpid()))
		for _, tc := range []struct {
			acquire     command
			parentLimit uint32
		}{
			{command{WaitMS: long}, 1},
			{command{}, 1},
			{command{Shared: true}, 1},
			{command{Limit: 3}, 1},
			{command{}, wire.Unlimited},
		} {
			a := c.acquireWrapped(n, tc.acquire, wire.Holder{Token: 7, Owner: wrapperOwner, Limit: tc.parentLimit})
			message := a.fails(adapter.Refused).Message
			c.require(strings.Contains(message, "holdfast lock"), "the error does not name the wrapper: %s", message)
		}
		c.none(n, "A", "the acquire was sent")
	}},
	{"enclosing-lock:other-pid-namespace", func(c *trial) {
		n := c.wrapped("99999999@pid:[1]")
		c.acquireWrapped(n, command{}, wire.Holder{Token: 7, Owner: wrapperOwner, Limit: 1}).fails(adapter.Refused)
	}},
	{"enclosing-lock:room-or-another-holder", func(c *trial) {
		n := c.wrapped(processID(os.Getpid()))
		for _, tc := range []struct {
			acquire command
			holder  wire.Holder
		}{
			{command{}, wire.Holder{Token: 7, Owner: wrapperOwner - 1, Limit: 1}}, // of another cluster
			{command{}, wire.Holder{Token: 8, Owner: 5, Limit: 1}},                // the wrapper's grant has ended
			{command{}, wire.Holder{Token: 7, Owner: wrapperOwner, Limit: 1, Released: true}},
			{command{Limit: 2}, wire.Holder{Token: 7, Owner: wrapperOwner, Limit: 2}},
			{command{Shared: true}, wire.Holder{Token: 7, Owner: wrapperOwner, Limit: wire.Unlimited}},
		} {
			a := c.acquireWrapped(n, tc.acquire, tc.holder)
			c.sent(n, a).Answer(wire.OpTimeout)
			a.fails(adapter.Timeout)
		}
	}},
	{"enclosing-lock:other-key", func(c *trial) {
		n := c.wrapped(processID(os.Getpid()))
		c.hold(n, "k", long, 8)
		c.none(n, "W", "the client asked about a key that no wrapper holds")
	}},
	{"enclosing-lock:detached", func(c *trial) {
		c.hold(c.wrapped(processID(99999999)), wrappedKey, long, 8)
	}},
	{"enclosing-lock:daemon-in-its-own-session", func(c *trial) {
		c.command = c.underWatchdog("setsid -w " + inShell(c.command))
		c.hold(c.wrapped(processID(os.Getpid())), wrappedKey, long, 8)
	}},
	{"enclosing-lock:daemon-that-ignores-hangups", func(c *trial) {
		if signal.Ignored(syscall.SIGHUP) { // as under nohup; the suite acts as the wrapper, which must not ignore it
			signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
		}
		c.command = c.underWatchdog("nohup " + inShell(inShell(c.command)))
		c.hold(c.wrapped(processID(os.Getpid())), wrappedKey, long, 8)
	}},
	{"enclosing-lock:session-that-the-job-awaits", func(c *trial) { // as under su
		c.command = c.underWatchdog(inShell("setsid -w " + inShell(c.command)))
		n := c.wrapped(processID(os.Getpid()))
		c.acquireWrapped(n, command{}, wire.Holder{Token: 7, Owner: wrapperOwner, Limit: 1}).fails(adapter.Refused)
	}},
	{"enclosing-lock:no-list", func(c *trial) {
		n := c.wrapped(processID(os.Getpid()))
		c.acquire(command{Key: wrappedKey, WaitMS: 1500}).fails(adapter.Unavailable)
		c.none(n, "A", "the acquire was sent, and could have timed out on the wrapper")
	}},
}

// inShell returns a command that runs line in a shell of its own. The "exit" keeps the shell from replacing itself with line.
func inShell(line string) string { return "sh -c " + quote(line+"; exit") }

// underWatchdog returns a command that runs line as the child of a process with the name of the wrapper's watchdog.
func (c *trial) underWatchdog(line string) string {
	watchdog := filepath.Join(c.t.TempDir(), "job-watchdog")
	err := os.Symlink("/bin/sh", watchdog)
	c.require(err == nil, "%v", err)
	return quote(watchdog, "-c", line+"; exit")
}

func processID(pid int) string {
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	return fmt.Sprint(pid, "@", namespace)
}

// wrapped replaces the adapter with one whose environment names a wrapper in the given process, and connects it.
func (c *trial) wrapped(process string, changes ...func(*script.Config)) *script.Node {
	entry := url.Values{"key": {wrappedKey}, "token": {"7"}, "owner": {fmt.Sprint(uint64(wrapperOwner))}, "process": {process}}
	c.command = "export _HOLDFAST_LOCKS=" + quote("%zz key=k&token=x "+entry.Encode()) + "; " + c.command
	c.signal(syscall.SIGKILL)
	c.process = c.startAdapter()
	return c.connected(changes...)
}

// acquireWrapped starts an acquire of wrappedKey, and tells the client that the key has this holder.
func (c *trial) acquireWrapped(n *script.Node, cmd command, holder wire.Holder) *call {
	cmd.Key = wrappedKey
	acquires := len(n.Requests("A"))
	a := c.acquire(cmd)

	var r *script.Request
	c.await("a request for the holders", func() bool {
		c.require(len(n.Requests("A")) == acquires, "the acquire was sent without a look at the holders")
		r = c.poll(n, "W")
		return r != nil
	})
	c.require(r.Key == wrappedKey && r.Token == 6, "want the holders from token 7 on, got %v", r)

	page, _ := wire.AppendPage(nil, []wire.Holder{holder})
	r.Reply(wire.Reply{Op: wire.OpPage, HoldersVersion: 1, Holders: 1, Text: page})
	return a
}
