package drill

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/renewals"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/rotation"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/warnings"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// noticeTime is how long an operator has to react to a warning of untested voters.
const noticeTime = 10 * time.Second

// transfers is the outcome of the step in which each voter leads.
type transfers struct {
	Voters   []*rotation.Voter `json:"voters,omitempty"`
	Skipped  string            `json:"skipped,omitempty"`   // the reason
	NeverLed []string          `json:"never_led,omitempty"` // in the whole drill, if the step was skipped
}

// warning names the voters that have not failed, but may not serve all holders. It is empty if there are none.
func (t *transfers) warning() string {
	var nodes []string
	for i, v := range t.Voters {
		ledAtFirst := i == len(t.Voters)-1
		givenUp := v.Outcome == rotation.NotTested && v.Reason != ""
		incomplete := v.Outcome == rotation.Passed && v.Unknown > 0
		if !ledAtFirst && (givenUp || incomplete) {
			nodes = append(nodes, v.Node)
		}
	}
	if len(nodes) == 0 {
		return ""
	}
	return fmt.Sprintf("not all clients were tested with %s: a failover stops the jobs that the new leader cannot serve", strings.Join(nodes, ", "))
}

// versionChange is a node that a restart has upgraded or downgraded.
type versionChange struct {
	Node   string `json:"node"`
	Before string `json:"before"`
	After  string `json:"after"`
}

// voterCheck examines the voters of a production drill through the admin API.
type voterCheck struct {
	cfg      *Config
	admin    *adminclient.Client
	versions map[string]string // by node, before the drill
	printed  []warnings.Warning
}

// newVoterCheck prints the warnings of "holdfast status". It returns nil outside production.
func newVoterCheck(ctx context.Context, cfg *Config) *voterCheck {
	if !cfg.Production {
		return nil
	}

	admin := cfg.Inspector.Admin
	statuses := admin.Statuses(ctx, warnings.Timeout)
	v := &voterCheck{cfg: cfg, admin: admin, versions: versionsOf(statuses)}
	found, _ := warnings.CheckFailover(ctx, admin, statuses) // awaitSafeFailover acts on the error
	for _, w := range found {
		v.warn(w)
	}
	return v
}

func versionsOf(statuses []adminclient.NodeStatus) map[string]string {
	versions := map[string]string{}
	for _, s := range statuses {
		if s.Responded() {
			versions[s.Node] = s.Version
		}
	}
	return versions
}

func (v *voterCheck) warn(w warnings.Warning) {
	if !slices.Contains(v.printed, w) {
		v.printed = append(v.printed, w)
		v.cfg.printf("%v", w)
	}
}

// transferToEach adds its outcome to the report. The drill must have no client yet: see package rotation. After an error
// the leadership has not moved.
func (v *voterCheck) transferToEach(ctx context.Context, rep *Report, sample *renewals.Sample) error {
	if v.cfg.SkipTransfers {
		v.skip(rep, "--skip-transfers is set")
		return nil
	}

	v.cfg.printf("transfers: each voter leads in turn, and other clients' jobs must follow")
	progress := func(line string) { v.cfg.printf("  %s", line) }
	res, err := rotation.Run(ctx, rotation.Config{Admin: v.admin, Patience: v.cfg.Patience, Sample: sample, Progress: progress, Warn: v.warn})
	switch {
	case res == nil && errors.Is(err, adminclient.ErrForbidden):
		v.skip(rep, err.Error())
		return nil
	case res == nil:
		return fmt.Errorf("test the voters (--skip-transfers leaves that out): %w", err)
	}

	rep.transfers = &transfers{Voters: res.Voters}
	if failed := res.Failure(); failed != nil {
		rep.addViolations(verify.Violation{Check: checkVoters, Text: failed.String()})
	}
	progress(res.String())

	goesOn := rep.OK && err == nil
	if text := rep.transfers.warning(); text != "" && goesOn {
		v.cfg.printf("warning: %s; the faults begin in %v, unless you press Ctrl-C", text, noticeTime)
		sleep.For(ctx, noticeTime)
	}

	if ctx.Err() != nil && res.Leader != "" {
		err = errors.New("the drill was interrupted")
	}
	if err != nil {
		rep.addViolations(verify.Violation{Check: checkFinished, Text: err.Error()})
	}
	return nil
}

func (v *voterCheck) skip(rep *Report, reason string) {
	rep.transfers = &transfers{Skipped: reason}
	v.cfg.printf("the voters are not tested: %s", reason)
	v.cfg.printf(`warning: a voter that jobs cannot reach will stop them; unless "holdfast leader transfer --each" has passed, ` +
		"press Ctrl-C and run it on a node")
}

// finish adds what is known only after the faults. neverLed are the nodes that no probe has seen leading.
func (v *voterCheck) finish(ctx context.Context, rep *Report, neverLed []string) {
	if rep.transfers.Skipped != "" {
		rep.transfers.NeverLed = neverLed
	}

	for _, w := range v.printed {
		listsIt := func(voter *rotation.Voter) bool { return slices.Contains(voter.Warnings, w.Text) }
		if w.Level != warnings.Note && !slices.ContainsFunc(rep.transfers.Voters, listsIt) {
			rep.findings = append(rep.findings, w.Text)
		}
	}

	after := versionsOf(v.admin.Statuses(context.WithoutCancel(ctx), warnings.Timeout))
	for _, node := range slices.Sorted(maps.Keys(after)) {
		if before, known := v.versions[node]; known && before != after[node] {
			rep.versionChanges = append(rep.versionChanges, versionChange{node, before, after[node]})
		}
	}
}
