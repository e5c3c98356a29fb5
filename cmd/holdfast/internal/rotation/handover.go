package rotation

import (
	"context"
	"regexp"
	"strconv"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// Released nodes tell why they have handed over only in the text of an event. A test in cluster/internal/failover pins it.
const (
	reasonSlow     = "was slow"
	reasonStranded = "was unreachable for its clients"
)

var handoverEvent = regexp.MustCompile(`^(\S+) (.+?) in term (\d+) and (handed over|stepped down)`)

// eventDelay is how long a handover takes to appear among the events, which a node updates once a second.
const eventDelay = 3 * time.Second

// handover is a leader's own decision to step down.
type handover struct{ reason, text string }

// findHandover returns a node's handover of a term after the given one, or the zero value if there is none.
func findHandover(ctx context.Context, o *adminclient.Client, node string, after uint64) handover {
	ctx, cancel := context.WithTimeout(ctx, eventDelay)
	defer cancel()
	for sleep.For(ctx, adminclient.RetryInterval) {
		overview, _ := o.Overview(ctx) // without one, the reason stays unknown
		for _, event := range overview.Events {
			match := handoverEvent.FindStringSubmatch(event.Text)
			if event.Kind != adminapi.EventLeader || match == nil {
				continue
			}

			term, _ := strconv.ParseUint(match[3], 10, 64)
			if match[1] == node && term > after {
				return handover{match[2], event.Text}
			}
		}
	}
	return handover{}
}
