package drill

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// The signals that a stop command can be asked to send.
const (
	sigTerm = "TERM"
	sigKill = "KILL"
	sigStop = "STOP"
	sigCont = "CONT"
)

// The flags of the operator's commands. The report names a command only by its flag, because it may contain secrets.
const (
	stopFlag  = "--stop-cmd"
	startFlag = "--start-cmd"
	cutFlag   = "--cut-cmd"
	healFlag  = "--heal-cmd"
)

const commandTimeout = 60 * time.Second

// command selects one of the operator's commands, and the value of {signal} in it.
type command struct{ flag, signal string }

func (c command) String() string {
	if c.signal == "" {
		return c.flag
	}
	return fmt.Sprintf("%s with %s", c.flag, c.signal)
}

var startCommand = command{flag: startFlag}

// expand returns a command as the shell gets it for a node.
func (c *Config) expand(cmd command, at int) string {
	templates := map[string]string{stopFlag: c.StopCmd, startFlag: c.StartCmd, cutFlag: c.CutCmd, healFlag: c.HealCmd}
	return strings.NewReplacer("{node}", c.Nodes[at].Name, "{signal}", cmd.signal).Replace(templates[cmd.flag])
}

// execute runs a command for a node. Cancelling ctx does not end it: the remote part of a command that was
// abandoned could take effect after the cleanup.
func (c *Config) execute(ctx context.Context, cmd command, at int) error {
	return c.executeUntil(context.WithoutCancel(ctx), cmd, at)
}

// executeUntil runs a command for a node, and abandons it when ctx ends.
func (c *Config) executeUntil(ctx context.Context, cmd command, at int) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	text := c.expand(cmd, at)
	output, err := c.machine.shell(ctx, text)
	if err == nil {
		return nil
	}

	if ctx.Err() != nil {
		err = fmt.Errorf("timed out after %v, and may still take effect", commandTimeout)
	}
	return &commandError{
		summary: fmt.Sprintf("%s failed for %s", cmd.flag, c.Nodes[at].Name),
		detail:  fmt.Sprintf("%s: %v: %s", text, err, strings.TrimSpace(string(output))),
	}
}

// commandError reports a failed command. Only its summary may go into the report.
type commandError struct{ summary, detail string }

func (e *commandError) Error() string { return e.summary + ": " + e.detail }

func runShell(ctx context.Context, text string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "sh", "-c", text)
	cmd.WaitDelay = time.Second // a process that the command leaves running may keep the output pipe open
	return cmd.CombinedOutput()
}
