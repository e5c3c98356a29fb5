package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/internal/escape"
)

// Output prints a command's result in the format that the user has chosen.
type Output struct {
	*Env
	Format string
}

// OutputFlag adds -o, --output to a command. more lists formats besides table and json.
func OutputFlag(env *Env, cmd *cobra.Command, more ...string) *Output {
	o := &Output{env, "table"}
	env.Flags(cmd).Choice(&o.Format, "output", "Output format", append([]string{"table", "json"}, more...)...).Short = "o"
	return o
}

// JSON reports whether the format is JSON.
func (o *Output) JSON() bool { return o.Format == "json" }

// Print writes value for -o json, and otherwise the lines.
func (o *Output) Print(value any, lines ...string) error {
	if !o.JSON() {
		return WriteLines(o.Out, lines)
	}
	enc := json.NewEncoder(escape.JSONWriter(o.Out))
	enc.SetIndent("", "  ")
	return enc.Encode(value)
}

// Printf is Print with a formatted line.
func (o *Output) Printf(value any, format string, args ...any) error {
	return o.Print(value, fmt.Sprintf(format, args...))
}

// Streamf is Printf for one of several results. It writes one line in either format.
func (o *Output) Streamf(value any, format string, args ...any) error {
	if o.JSON() {
		return json.NewEncoder(escape.JSONWriter(o.Out)).Encode(value)
	}
	return o.Printf(value, format, args...)
}

// WriteLines escapes the lines and writes them at once.
func WriteLines(w io.Writer, lines []string) error {
	_, err := io.WriteString(escape.TextWriter(w), strings.Join(lines, "\n")+"\n")
	return err
}

// ShellQuote quotes text as a single shell word.
func ShellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// CreateTemp is os.CreateTemp with an error that names the directory instead of the random file name.
func CreateTemp(dir, pattern string) (*os.File, error) {
	f, err := os.CreateTemp(dir, pattern)
	if path := (*os.PathError)(nil); errors.As(err, &path) {
		err = fmt.Errorf("create a file in directory %q: %w", dir, path.Err)
	}
	return f, err
}
