//go:build linux

package commands

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
	"github.com/holdfast-lock/holdfast/internal/testutil/waitfor"
)

// Gateway runs a job as a Redis lock library with a watchdog does, through a gateway of its own. That process ends with
// the adapter.
type Gateway struct {
	Binary string

	addr     string
	finished chan struct{}
}

// Handle is an [adapter.Handler].
func (g *Gateway) Handle(_ context.Context, cmd adapter.Command, emit func(adapter.Reply)) adapter.Reply {
	switch cmd.Op {
	case "open":
		return result(g.start(cmd))
	case "campaign":
		return result(g.run(cmd, emit))
	case "finish":
		close(g.finished)
		return adapter.Reply{}
	}
	return adapter.Reply{Error: adapter.Unimplemented}
}

func (g *Gateway) start(cmd adapter.Command) error {
	if err := cmd.SetEnv(); err != nil {
		return err
	}
	port, release, err := testport.Claim(1)
	if err != nil {
		return err
	}
	defer release()
	g.addr = testport.Addr(port)
	g.finished = make(chan struct{})

	gateway := exec.Command(g.Binary, "redis-gateway", "--listen", g.addr, "--share-identity")
	gateway.Stderr = os.Stderr
	gateway.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := gateway.Start(); err != nil {
		return err
	}
	return waitfor.Real(time.Minute, func() error {
		_, err := g.ask("PING")
		return err
	})
}

func (g *Gateway) run(cmd adapter.Command, emit func(adapter.Reply)) error {
	lease := strconv.Itoa(cmd.LeaseMS)
	const value = "conformance-job"
	if reply, err := g.ask("SET", cmd.Key, value, "NX", "PX", lease); reply != "+OK" {
		return fmt.Errorf("acquire: reply %q, error %v", reply, err)
	}
	emit(adapter.Reply{ID: cmd.ID, Token: 1}) // SET returns no token

	renewals := time.Tick(time.Duration(cmd.LeaseMS) * time.Millisecond / 3)
	for {
		select {
		case <-g.finished:
			_, err := g.ask("DELEX", cmd.Key, "IFEQ", value)
			return err
		case <-renewals:
			// After an error, the next renewal tries again.
			reply, _ := g.ask("SET", cmd.Key, value, "IFEQ", value, "PX", lease)
			if reply == "$-1" || strings.Contains(reply, "stop using the lock") {
				emit(adapter.Reply{Lost: cmd.ID})
			}
		}
	}
}

// ask sends an inline command on a new connection, and returns the first line of the reply.
func (g *Gateway) ask(words ...string) (string, error) {
	conn, err := net.Dial("tcp", g.addr)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	fmt.Fprintf(conn, "%s\r\n", strings.Join(words, " "))
	line, err := bufio.NewReader(conn).ReadString('\n')
	reply := strings.TrimSpace(line)
	fmt.Fprintln(os.Stderr, words, reply) // for the transcript
	return reply, err
}
