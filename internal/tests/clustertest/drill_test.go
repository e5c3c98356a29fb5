//go:build integration

package clustertest

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// TestDrill runs "holdfast drill" against "holdfast dev". A second drill never restarts the killed node,
// and must fail.
func TestDrill(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	base := "--base-port=" + strconv.Itoa(testport.Reserve(t, 30))
	data := "--data-dir=" + filepath.Join(dir, "data")
	dev := StartProcess(t, nil, Binary(t), append([]string{"dev", base, data, "--"}, SteadyTimeouts...)...)
	Eventually(t, func() error {
		if dev.Ended() || dev.Out.Has("leads") {
			return nil
		}
		return errors.New(dev.Out.String() + dev.Err.String())
	})
	report := filepath.Join(dir, "drill.html")
	drill := func(more ...string) (code int, out string) {
		p := StartProcess(t, nil, Binary(t), append([]string{"drill", base, data, "--report", report, "--rounds", "1", "--allow", "10s"}, more...)...)
		code = p.Wait(3 * Patience)
		return code, p.Out.String() + p.Err.String()
	}
	code, out := drill("--scenarios", "kill-leader,stop-leader,long-outage")
	if code != 0 || !strings.Contains(out, "stop-leader") || !strings.Contains(out, "0 of 4 jobs") {
		t.Fatalf("exit code %d\n%s", code, out)
	}
	if strings.Contains(out, "holdfast break") || strings.Contains(out, "cut short") {
		t.Errorf("a drill that went as planned warns:\n%s", out)
	}
	if page, err := os.ReadFile(report); err != nil || !strings.Contains(string(page), "<svg") {
		t.Errorf("the report has no chart: %v", err)
	}
	if ok := verdict(t, report); !ok {
		t.Error("the report says that the cluster has failed")
	}
	stop := "'" + Binary(t) + "' dev " + base + " " + data + " stop {node} --signal {signal}"
	code, out = drill("--scenarios", "kill-leader", "--patience", "5s", "--stop-cmd", stop, "--start-cmd", "true")
	if code != 1 || !strings.Contains(out, "failed the drill") || verdict(t, report) {
		t.Errorf("with a node that stays dead: exit code %d\n%s", code, out)
	}
}

func verdict(t *testing.T, report string) bool {
	t.Helper()
	raw, err := os.ReadFile(strings.TrimSuffix(report, ".html") + ".json")
	var v struct{ OK bool }
	if err == nil {
		err = json.Unmarshal(raw, &v)
	}
	if err != nil {
		t.Fatal(err)
	}
	return v.OK
}
