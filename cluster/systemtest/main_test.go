package systemtest

import (
	"log/slog"
	"testing"
)

func TestMain(m *testing.M) {
	// Many jobs here outlive their locks on purpose, and a client without a logger warns of that on the default one.
	slog.SetDefault(slog.New(slog.DiscardHandler))
	m.Run()
}
