package command

import (
	"encoding/json"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

const (
	outputTable = "table"
	outputJSON  = "json"
)

// outputFlag adds -o, --output to a command. more lists formats besides table and json.
func (a *app) outputFlag(cmd *cobra.Command, more ...string) *string {
	out := outputTable
	t := settings.NewLocal()
	t.Choice(&out, "output", "Output format", append([]string{outputTable, outputJSON}, more...)...).Short = "o"
	a.bind(cmd, t)
	return &out
}

// countLocks formats a number of locks: "1 lock", "2 locks".
func countLocks(n int) string {
	if n == 1 {
		return "1 lock"
	}
	return strconv.Itoa(n) + " locks"
}

// print writes value as JSON for -o json, and otherwise calls table.
func (a *app) print(output string, value any, table func() error) error {
	if output != outputJSON {
		return table()
	}
	enc := json.NewEncoder(a.Out)
	enc.SetIndent("", "  ")
	return enc.Encode(value)
}
