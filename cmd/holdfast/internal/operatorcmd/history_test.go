package operatorcmd

import (
	"testing"
	"time"
	_ "time/tzdata" // the machine may have no time zones

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
)

func TestHistoryPeriodCoversARepeatedHour(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	afterSummerTime := time.Date(2025, 10, 26, 12, 0, 0, 0, berlin)

	var q adminclient.Query
	err = setPeriod(&q, "02:15", "02:45", afterSummerTime)
	if err != nil || q.Until.Sub(q.Since) != 90*time.Minute {
		t.Errorf("the period is from %v until %v, %v; want 90 minutes", q.Since, q.Until, err)
	}
}

// The days are those of the user's time zone, in which it is already the 27th.
func TestHistoryPeriodEndsLaterToday(t *testing.T) {
	now := time.Date(2025, 10, 27, 8, 0, 0, 0, time.FixedZone("", 10*3600))
	for since, wantDay := range map[string]int{"": 27, "07:00": 27, "09:00": 26} {
		var q adminclient.Query
		if err := setPeriod(&q, since, "23:00", now); err != nil || q.Until.Day() != wantDay {
			t.Errorf("since %q: the period ends at %v, %v", since, q.Until, err)
		}
	}
}
