package loadcmd

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/drill"
)

// A report path that is not a regular file, such as /dev/null, is written to and not replaced.
func TestDrillReportToPipe(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	page := make(chan string, 1)
	go func() {
		text, _ := os.ReadFile(path)
		page <- string(text)
	}()
	r, err := newResultFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := writeReport(&drill.Report{}, r, io.Discard); err != nil {
		t.Error(err)
	}
	r.discard()
	if text := <-page; !strings.Contains(text, "</html>") {
		t.Errorf("the reader got %q", text)
	}
	if all, _ := os.ReadDir(filepath.Dir(path)); len(all) != 1 || all[0].Type() != os.ModeNamedPipe {
		t.Errorf("directory contains %v, want only the pipe", all)
	}
}

// A node's name may be a destination of ssh, whose "@" follows no password.
func TestDrillQuotesTheInvalidNode(t *testing.T) {
	for list, want := range map[string]string{
		"root@a=h1,root@b=h2:1":            `"root@a=h1" is not`,
		"a=h1,root@b=h2:1":                 `"a=h1" is not`,
		"root@a=u:PASSWORD@h1,root@b=h2:1": `"...@h1`,
		"a=tcp://u:PASSWORD,x=y@h1:1":      `"...@h1:1"`,
		"tcp://u:PASSWORD@h1?db=1":         `"...@h1?..."`,
		"tcp://u:PASSWORD,x@h1?db=1":       `"...@h1?..."`,
	} {
		cfg := drillConfig{nodes: strings.Split(list, ",")}
		err := cfg.complete(false)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "PASSWORD") {
			t.Errorf("%s: got %v, want %s", list, err, want)
		}
	}
}
