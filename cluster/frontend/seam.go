package frontend

import (
	"time"

	"github.com/holdfast-lock/holdfast/internal/seam"
)

func init() {
	seam.VirtualFrontEnd = func(config any) {
		c := config.(*Config)
		c.rawClock = nil
		c.noPollers = true
	}
	seam.FrontEndGate = func(config any, overloadedAt func() time.Time) {
		config.(*Config).overloadedAt = overloadedAt
	}
}
