package admin

import (
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
)

// outageShownFor lets an operator find the night's outage in the morning.
const outageShownFor = 24 * time.Hour

// outageNotice is a recent outage on the status page. It is no part of Health, which describes the present, and for
// whose level scripts may wait after a restart.
type outageNotice struct {
	Length, Ago  time.Duration
	Since, Until time.Time // whole seconds that enclose it
	HasHistory   bool
}

// recentOutage returns nil if there was none.
func (h *handler) recentOutage(s cluster.Status, now time.Time) *outageNotice {
	ago := max(now.Sub(s.LastOutageEnd), 0)
	if s.LastOutage == 0 || ago > outageShownFor {
		return nil
	}

	end := s.LastOutageEnd.UTC()
	return &outageNotice{
		Length:     s.LastOutage.Round(time.Second),
		Ago:        ago.Round(time.Second),
		Since:      end.Add(-s.LastOutage).Truncate(time.Second),
		Until:      end.Add(time.Second).Truncate(time.Second),
		HasHistory: h.cfg.Node.History() != nil,
	}
}

func (r *scrapeSample) lastOutageTimestamp() float64 {
	if r.node.LastOutage == 0 {
		return 0
	}
	return float64(r.node.LastOutageEnd.Unix())
}
