package drill

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/verify"
)

func TestReportNamesWhatWasTested(t *testing.T) {
	h := history().History()
	h.Ops = append(h.Ops,
		verify.Op{Kind: verify.Acquire, Limit: 3, Result: verify.Acquired},
		verify.Op{Kind: verify.Acquire, Limit: verify.Unlimited, Result: verify.Timeout},
		verify.Op{Kind: verify.Release, Delay: time.Second, Result: verify.Released})
	rep := &Report{
		Subject:   Subject{Cluster: "<staging>", ClusterID: "c1", DrillVersion: "v3"},
		Nodes:     []Node{{Name: "a", Version: "v1"}, {Name: "b", Version: "v2"}, {Name: "c", Version: "v1"}},
		Scenarios: []*Result{{LockKinds: lockKinds(h)}},
	}
	var page strings.Builder
	if err := rep.WriteHTML(&page); err != nil {
		t.Fatal(err)
	}
	raw, err := json.Marshal(rep)
	if err != nil {
		t.Fatal(err)
	}
	for want, text := range map[string]string{
		"cluster &lt;staging&gt; (ID c1), version v1 and v2":                                    page.String(),
		"checked: exclusive locks, semaphores, delayed releases; not checked: read/write locks": page.String(),
		`"cluster_id":"c1","drill_version":"v3"`:                                                string(raw),
		`"version":"v2"`:                                                                        string(raw),
		`"lock_kinds":["exclusive locks","semaphores","delayed releases"],`:                     string(raw),
		"cluster of unknown name, version unknown: --admin-endpoints":                           new(Report).Tested(),
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in %.400s", want, text)
		}
	}
}

func TestLeaderThatStaysSlow(t *testing.T) {
	r := &Result{Name: "slow-leader", Limits: Limits{Recovery: 5000 * ms}.with(time.Second)}
	r.add(history().History(), []verify.Fault{{From: time.Second, To: 2 * time.Second}})
	r.addRecovery(6000*ms, true)
	rep := &Report{Scenarios: []*Result{r}}
	if rep.Verdict() != Slow || !strings.Contains(rep.Summary(), "--leader-handover") || !strings.Contains(r.progress(), "within 6s") {
		t.Errorf("%v: %s\n%s", rep.Verdict(), rep.Summary(), r.progress())
	}
}
