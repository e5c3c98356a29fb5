//go:build faults

package cluster

import (
	"os"
	"strings"
	"time"
)

// wallClock returns the time of day, skewed by the duration in CLUSTERTEST_WALL_CLOCK. Given a
// comma-separated list, it uses each duration for one second in turn. Only tests build it.
func wallClock() time.Time {
	const name = "CLUSTERTEST_WALL_CLOCK"
	now := time.Now()
	text := os.Getenv(name)
	if text == "" {
		return now
	}

	all := strings.Split(text, ",")
	skew, err := time.ParseDuration(all[now.Unix()%int64(len(all))])
	if err != nil {
		panic(name + ": " + err.Error())
	}
	return now.Add(skew)
}
