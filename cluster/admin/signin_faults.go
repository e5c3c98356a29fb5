//go:build faults

package admin

import (
	"cmp"
	"os"
	"time"
)

// Only tests build this file, so that a real browser can see its sign-in expire.
func init() {
	const name = "CLUSTERTEST_SIGN_IN_LIFE"
	life, err := time.ParseDuration(cmp.Or(os.Getenv(name), signInLife.String()))
	if err != nil {
		panic(name + ": " + err.Error())
	}
	signInLife = life
}
