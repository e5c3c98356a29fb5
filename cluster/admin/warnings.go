package admin

import (
	"fmt"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
	"github.com/holdfast-lock/holdfast/internal/monitor/replicacheck"
)

// warning is a problem that does not affect the quorum. Without sentences, there is none.
type warning struct {
	title     string
	sentences []string
}

// withWarnings adds warnings to a summary. The first one heads a healthy summary. Any other summary is about the
// quorum, which is more urgent, so the warnings follow it.
func withWarnings(health adminapi.Health, warnings ...warning) adminapi.Health {
	var title string
	var sentences []string
	for _, w := range warnings {
		if len(sentences) == 0 {
			title = w.title
		}
		for _, s := range w.sentences {
			sentences = append(sentences, sentence(s))
		}
	}

	text := strings.Join(sentences, " ")
	switch {
	case text == "":
		return health
	case health.Level == "ok":
		return adminapi.Health{Level: "warn", Title: title, Text: text + " " + health.Title + ". " + health.Text}
	}
	health.Text += " " + text
	return health
}

func sentence(text string) string { return strings.ToUpper(text[:1]) + text[1:] + "." }

var problemTitles = map[problem.Kind]string{
	problem.FilesMissing:   "The data files are missing",
	problem.SecondCluster:  "There is a second cluster",
	problem.Outdated:       "A node has outdated data",
	problem.OtherCluster:   "A peer belongs to another cluster",
	problem.SessionLimit:   "Connections are at their limit",
	problem.Undialable:     "The next leader change may fail",
	problem.GrantsPaused:   "Grants are paused",
	problem.ReplicasDiffer: "Replicas differ",
}

// withProblems adds a node's problems to its summary. One that can lose locks is more urgent than the quorum, so it
// heads the summary. The others are warnings.
func withProblems(health adminapi.Health, problems []problem.Problem) adminapi.Health {
	for _, p := range problems {
		canLoseLocks := p.Kind == problem.FilesMissing || p.Kind == problem.SecondCluster || p.Kind == problem.ReplicasDiffer
		if canLoseLocks {
			health = adminapi.Health{Level: "bad", Title: problemTitles[p.Kind], Text: sentence(p.Text) + " " + health.Title + ". " + health.Text}
		} else {
			health = withWarnings(health, warning{problemTitles[p.Kind], []string{p.Text}})
		}
	}
	return health
}

func replicasProblem(groups string) problem.Problem {
	text := fmt.Sprintf("the lock table differs between groups of nodes (%s), so a held key can be granted again; %s",
		groups, replicacheck.Advice)
	return problem.Problem{Kind: problem.ReplicasDiffer, Text: text}
}

func rejectionWarning(rejected []adminapi.Rejection) warning {
	return warning{"A security change has not taken effect", adminapi.RejectionWarnings(rejected)}
}
