package admin

import (
	"strings"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/problem"
)

// warning is a problem that does not affect the quorum. Without sentences, there is none.
type warning struct {
	title     string
	sentences []string
}

// withWarnings adds warnings to a summary. The first one heads a healthy summary. Any other summary is about the
// quorum, which is more urgent, so the warnings follow it.
func withWarnings(health Health, warnings ...warning) Health {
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
		return Health{"warn", title, text + " " + health.Title + ". " + health.Text}
	}
	health.Text += " " + text
	return health
}

func sentence(text string) string { return strings.ToUpper(text[:1]) + text[1:] + "." }

// problemSummaries has the level and the title of each kind of problem.
var problemSummaries = map[problem.Kind]Health{
	problem.FilesMissing:  {Level: "bad", Title: "The data files are missing"},
	problem.SecondCluster: {Level: "bad", Title: "There is a second cluster"},
	problem.Outdated:      {Level: "warn", Title: "A node has outdated data"},
	problem.OtherCluster:  {Level: "warn", Title: "A peer belongs to another cluster"},
}

// withProblems puts a node's problems ahead of its summary, whose symptoms they may explain. The first one heads it.
func withProblems(health Health, problems []problem.Problem) Health {
	if len(problems) == 0 {
		return health
	}
	summary := problemSummaries[problems[0].Kind]
	if health.Level == "bad" {
		summary.Level = health.Level
	}
	for _, p := range problems {
		summary.Text += sentence(p.Text) + " "
	}
	summary.Text += health.Title + ". " + health.Text
	return summary
}

// rejectedFiles lists the failed reloads of the whole cluster or, if the node does not know the other members', its own.
func (h *handler) rejectedFiles(node string) []secure.Rejection {
	if h.has.rejections != nil {
		return h.has.rejections.Rejections()
	}
	return h.cfg.Files.Rejections(node)
}

func rejectionWarning(rejected []secure.Rejection) warning {
	return warning{"A security change has not taken effect", secure.RejectionWarnings(rejected)}
}
