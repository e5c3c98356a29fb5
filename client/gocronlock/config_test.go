//go:build integration

package gocronlock

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

func errorOf(_ any, err error) error { return err }

func TestInvalidConfigIsRefusedAtStartUp(t *testing.T) {
	cl := new(client.Client)
	for want, err := range map[string]error{
		"locker: the client":  errorOf(NewLocker(nil, LockerConfig{MinHold: time.Second})),
		"MinHold 0s":          errorOf(NewLocker(cl, LockerConfig{})),
		"MinHold 30ns":        errorOf(NewLocker(cl, LockerConfig{MinHold: 30})),
		"MinHold 10m1s":       errorOf(NewLocker(cl, LockerConfig{MinHold: 601 * time.Second})),
		"MinHold 84h":         errorOf(NewLocker(cl, LockerConfig{MinHold: 84 * time.Hour})),
		`Prefix "a\n"`:        errorOf(NewLocker(cl, LockerConfig{Prefix: "a\n", MinHold: time.Second})),
		"elector: the client": errorOf(NewElector(nil, ElectorConfig{Key: "k", ClockSkew: time.Second})),
		"ClockSkew 0s":        errorOf(NewElector(cl, ElectorConfig{Key: "k"})),
		`Key ""`:              errorOf(NewElector(cl, ElectorConfig{ClockSkew: time.Second})),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error about %s", err, want)
		}
	}
}
