package admin

import (
	"net/url"
	"testing"
	"testing/synctest"
	"time"
)

func TestUntilLaterTodayIsToday(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(14 * time.Hour) // it is now 2000-01-01 14:00 UTC
		for _, c := range []struct{ since, until, want string }{
			{"", "23:00", "2000-01-01 23:00"},
			{"", "11pm", "2000-01-01 23:00"},
			{"13:00", "15:00", "2000-01-01 15:00"},
			{"22:00", "15:00", "2000-01-01 15:00"},
			{"7d", "15:00", "2000-01-01 15:00"},
			{"yesterday", "03:15", "2000-01-01 03:15"},

			{"22:00", "23:00", "1999-12-31 23:00"},
			{"yesterday 22:00", "23:00", "1999-12-31 23:00"},
			{"", "yesterday 23:00", "1999-12-31 23:00"},
			{"", "15h", "1999-12-31 23:00"},
			{"", "", "0001-01-01 00:00"},
		} {
			q, err := parseHistoryQuery(url.Values{"since": {c.since}, "until": {c.until}}, false)
			if err != nil || q.Until.Format("2006-01-02 15:04") != c.want {
				t.Errorf("%+v: got %v, %v", c, q.Until, err)
			}
		}
	})
}
