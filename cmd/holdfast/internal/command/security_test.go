package command

import (
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// exampleAccess loads the access file in a page of the manual that has the given text. Its secret is "s".
func exampleAccess(t *testing.T, page, text string) *secure.Access {
	t.Helper()
	raw, err := os.ReadFile("../../../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile("```yaml\n([^`]*" + text + "[^`]*)").FindStringSubmatch(string(raw))
	if example == nil {
		t.Fatalf("no example has %q", text)
	}
	rules := strings.Replace(example[1], "sha256:…", secure.ProofOf([]byte("s")).String(), 1)
	file := filepath.Join(t.TempDir(), "access.yaml")
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	access, err := (&secure.Reloader{Log: slog.New(slog.DiscardHandler)}).Access(file)
	if err != nil {
		t.Fatal(err)
	}
	return access
}

// The example access file in docs/security.md grants the permissions that it describes.
func TestSecurityDocument(t *testing.T) {
	access := exampleAccess(t, "security.md", "auditor:")
	key := []byte("billing/1")
	if access.Who(secure.ProofOf([]byte("s"))) != "billing" || !access.May("billing", secure.Acquire, key) || access.May("billing", secure.Break, key) ||
		access.May("auditor", secure.Acquire, key) || !access.May("auditor", secure.Query, key) || !access.May("ops", secure.Break, key) || !access.Administers("ops") {
		t.Error("the example access file does not grant the permissions that its comments describe")
	}
}

func TestExampleQuotaOverridesTheDefault(t *testing.T) {
	access := exampleAccess(t, "security.md", "default-quota:")
	want := secure.Quota{Grants: 200000, Bytes: 64 << 20, Waiters: 1000, Lease: math.MaxInt64, Sessions: 500}
	if got := access.Quota("billing"); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestExampleRevocationKeepsTheNewSecret(t *testing.T) {
	access := exampleAccess(t, "reference/security.md", "revoked-certificates:")
	if got := access.RevokedBefore("reports"); !got.Equal(time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)) {
		t.Errorf("certificates are revoked before %v", got)
	}
	if got := access.Who(secure.ProofOf([]byte("s"))); got != "reports" {
		t.Errorf("the new secret belongs to %q", got)
	}
}
