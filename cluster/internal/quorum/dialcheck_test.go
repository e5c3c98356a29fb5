package quorum

import (
	"errors"
	"testing"
	"time"
)

func TestDialCheck(t *testing.T) {
	// Each character is one second. In events, "." is a dial that works, "x" one that fails although the peer answers
	// pings, and "_" one that fails while it is silent. In reports, "!" means undialable.
	for name, tc := range map[string]struct{ events, reports string }{
		"a lasting fault, and its end": {
			".xxxxxxxxxxxx.x",
			"           !!  ",
		},
		"one dial in ten works": {
			"xxxxxxxxx.xxxxxxxxx.",
			"                    ",
		},
		"the peer restarts, and DNS follows late": {
			".x______________xxxxx.",
			"                      ",
		},
		"a late ping": {
			"xxxxxxxxxxx__xx",
			"          !!!!!",
		},
		"an undialable peer goes down": {
			"xxxxxxxxxxx_____x",
			"          !!!!   ",
		},
	} {
		var check DialCheck
		now := time.Now()
		got := ""
		for _, event := range tc.events {
			now = now.Add(time.Second)
			if event != '_' {
				check.Heard(now)
			}
			var err error
			if event != '.' {
				err = errors.New("refused")
			}
			check.Dialed(now, err)

			if check.Failure(now) != nil {
				got += "!"
			} else {
				got += " "
			}
		}
		if got != tc.reports {
			t.Errorf("%s:\nevents %q\ngot    %q\nwant   %q", name, tc.events, got, tc.reports)
		}
	}
}
