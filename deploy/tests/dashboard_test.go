//go:build integration

package tests

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Grafana evaluates an annotation once per step. Each change of leader shows in exactly one evaluation: also one
// between the samples of two steps, and the re-election of the same node.
func TestDashboardMarksEachLeaderChange(t *testing.T) {
	t.Parallel()
	var d struct {
		Annotations struct{ List []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(read(t, "monitoring/dashboard.json")), &d); err != nil {
		t.Fatal(err)
	}
	expr := strings.NewReplacer("$__interval", "10s", "$job", "j").Replace(d.Annotations.List[0].Expr)
	test := `
tests:
  - interval: 15s
    input_series:
      - {series: 'holdfast_leader{job="j",instance="a"}', values: 1 1 0 0 0 stale 0 0}
      - {series: 'holdfast_epoch{job="j",instance="a"}', values: 2 2 7 7 9 stale 9 9}
      - {series: 'holdfast_leader{job="j",instance="b"}', values: 0 0 1 1 1 stale 1 1}
      - {series: 'holdfast_epoch{job="j",instance="b"}', values: 2 2 7 7 9 stale 9 9}
    promql_expr_test:
`
	for second := 11; second < 105; second += 10 {
		want := ""
		if epoch := map[int]int{31: 7, 61: 9}[second]; epoch > 0 {
			want = fmt.Sprintf(`{labels: '{job="j",instance="b"}', value: %d}`, epoch)
		}
		test += fmt.Sprintf("      - {expr: %q, eval_time: %ds, exp_samples: [%s]}\n", expr, second, want)
	}
	file := filepath.Join(t.TempDir(), "test.yaml")
	if err := os.WriteFile(file, []byte(test), 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "test", "rules", file)
}
