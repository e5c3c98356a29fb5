package frontend

import "github.com/holdfast-lock/holdfast/internal/seam"

func init() {
	seam.VirtualFrontEnd = func(config any) {
		c := config.(*Config)
		c.rawClock = nil
		c.noPollers = true
	}
}
