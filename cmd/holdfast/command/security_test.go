package command

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// The example access file in docs/security.md grants the permissions that it describes.
func TestSecurityDocument(t *testing.T) {
	raw, err := os.ReadFile("../../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rules, _ := strings.Cut(string(raw), "```yaml\n")
	rules, _, _ = strings.Cut(rules, "```")
	rules = strings.Replace(rules, "sha256:…", secure.ProofOf([]byte("s")).String(), 1)
	file := filepath.Join(t.TempDir(), "access.yaml")
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	access, err := (&secure.Keeper{Log: slog.New(slog.DiscardHandler)}).Access(file)
	if err != nil {
		t.Fatal(err)
	}
	key := []byte("billing/1")
	if access.Who(secure.ProofOf([]byte("s"))) != "billing" || !access.May("billing", secure.Acquire, key) || access.May("billing", secure.Break, key) ||
		access.May("auditor", secure.Acquire, key) || !access.May("auditor", secure.Query, key) || !access.May("ops", secure.Break, key) || !access.Administers("ops") {
		t.Error("the example access file does not grant the permissions that its comments describe")
	}
}
