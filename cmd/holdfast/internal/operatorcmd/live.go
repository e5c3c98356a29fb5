package operatorcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// size is a terminal's size in characters.
type size struct{ columns, rows int }

const refreshInterval = time.Second

// live redraws the full screen every second until q or Ctrl-C, then restores its previous contents. It
// shows errors other than refusals and keeps going, because the cluster may recover.
func live(ctx context.Context, env *cli.Env, draw func(context.Context, io.Writer, size) error) error {
	ctx, stop := cli.Interruptible(ctx)
	defer stop()
	out := env.Terminal(env.Out)
	if in := env.In; in != nil && term.IsTerminal(int(in.Fd())) {
		if before, err := term.MakeRaw(int(in.Fd())); err == nil {
			defer func() { _ = term.Restore(int(in.Fd()), before) }()
			go readKeys(in, stop)
		}
	}
	const enter, leave = "\x1b[?1049h\x1b[?25l\x1b[?7l", "\x1b[?7h\x1b[?25h\x1b[?1049l" // alternate screen, hidden cursor, no line wrap
	if _, err := io.WriteString(out, enter); err != nil {
		return err
	}
	defer func() { _, _ = io.WriteString(out, leave) }()
	for {
		s := size{80, 24}
		if w, h, err := term.GetSize(int(out.Fd())); err == nil && w > 0 && h > 0 {
			s = size{w, h}
		}
		var frame bytes.Buffer
		if err := draw(ctx, &frame, s); errors.Is(err, adminclient.ErrRefused) && ctx.Err() == nil {
			return err
		} else if err != nil && ctx.Err() == nil {
			frame.Reset()
			fmt.Fprintf(&frame, "%s\n\nretrying; press q to quit\n", strings.Join(table.Wrap(exit.Of(err).Text, s.columns), "\n"))
		}
		if ctx.Err() != nil {
			return nil
		}
		if err := writeFrame(out, frame.String(), s); err != nil {
			return err
		}
		if !cli.Sleep(ctx, refreshInterval) {
			return nil
		}
	}
}

// readKeys calls quit when a quit key is pressed; otherwise it runs until the process exits. Arrow keys
// and the mouse wheel send sequences that start with Escape, which must not quit.
func readKeys(in io.Reader, quit func()) {
	b := make([]byte, 64)
	for {
		n, err := in.Read(b)
		if err != nil || string(b[:n]) == "\x1b" || (n > 0 && b[0] != '\x1b' && bytes.ContainsAny(b[:n], "qQ\x03\x04")) {
			quit()
			return
		}
	}
}

// writeFrame overwrites the previous frame, clipping what does not fit.
func writeFrame(out io.Writer, frame string, s size) error {
	lines := strings.Split(strings.TrimRight(frame, "\n"), "\n")
	if len(lines) > s.rows {
		lines = lines[:s.rows]
	}
	var b strings.Builder
	b.WriteString("\x1b[H")
	for i, line := range lines {
		if i > 0 {
			b.WriteString("\r\n")
		}
		// Erase first: after a full line the cursor is on its last character, which would be erased too.
		erase := "\x1b[K"
		if i == len(lines)-1 {
			erase = "\x1b[J"
		}
		b.WriteString(erase + table.Clip(escape.Text(line), s.columns))
	}
	_, err := io.WriteString(out, b.String())
	return err
}
