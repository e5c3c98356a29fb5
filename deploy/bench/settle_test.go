package main

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitsUntilTheDiskIsCalm(t *testing.T) {
	const calm = 6 * time.Second
	for name, c := range map[string]struct {
		stallsFor, want time.Duration
		calm            bool
	}{
		"calm":             {0, calm, true},
		"stalls for 15 s":  {15 * time.Second, 14*time.Second + calm, true},
		"stalls all along": {time.Hour, 10 * calm, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun, next := time.Now(), 2*time.Second
			got, err := untilCalm(t.Context(), calm, func() error {
				if time.Since(begun) >= next && next < c.stallsFor {
					next += 2 * time.Second
					time.Sleep(3 * stall)
				}
				return nil
			})
			if took := time.Since(begun); got != c.calm || err != nil || (took-c.want).Abs() > 5*stall {
				t.Errorf("%s: %v, %v after %v", name, got, err, took)
			}
		})
	}
}
