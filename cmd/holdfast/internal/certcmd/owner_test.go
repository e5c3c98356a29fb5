//go:build integration

package certcmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestReissueWarnsOfANewOwner(t *testing.T) {
	dir, warnings := t.TempDir(), new(strings.Builder)
	issue := func() string {
		warnings.Reset()
		if _, err := Issue(dir, Request{Peers: []string{"n1=n1"}, Clients: []string{"ops"}, Life: time.Hour, Warnings: warnings}); err != nil {
			t.Fatal(err)
		}
		return warnings.String()
	}
	if got := issue() + issue(); got != "" {
		t.Errorf("with the same owner: %s", got)
	}
	for file, id := range map[string][2]int{"n1-key.pem": {65532, 0}, "ops-key.pem": {0, 901}} {
		if err := os.Chown(filepath.Join(dir, file), id[0], id[1]); err != nil {
			t.Skipf("changing an owner needs root: %v", err)
		}
		if got := issue(); !strings.Contains(got, file) || !strings.HasSuffix(got, fmt.Sprintf("chown %d:%d and chmod 600\n", id[0], id[1])) {
			t.Errorf("%s: %q", file, got)
		}
	}
}
