package recoverycli

import (
	"bufio"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

type console struct {
	ctx     context.Context
	env     *cli.Env
	answers *bufio.Reader
}

// NewConsole returns the operator at the command's standard streams. The end of ctx ends a question.
func NewConsole(ctx context.Context, env *cli.Env) recovery.Operator {
	return console{ctx, env, bufio.NewReader(env.In)}
}

func (c console) Say(format string, args ...any) {
	fmt.Fprintln(c.env.Out, escape.Text(fmt.Sprintf(format, args...)))
}

func (c console) Confirm(question string) error {
	fmt.Fprintf(c.env.Out, "%s [yes/no] ", question)
	typed := make(chan string, 1)
	go func() {
		line, _ := c.answers.ReadString('\n') // the end of the input is no consent
		typed <- line
	}()

	var answer string
	select {
	case answer = <-typed:
	case <-c.ctx.Done():
	}
	if !cli.IsTerminal(c.env.In) || answer == "" {
		fmt.Fprintln(c.env.Out)
	}
	if slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))) {
		return nil
	}
	return recovery.Refusal(`not confirmed: repeat the command, and answer "yes" or add --yes`)
}
