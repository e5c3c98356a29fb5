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
