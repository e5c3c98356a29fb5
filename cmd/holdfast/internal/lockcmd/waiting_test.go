package lockcmd

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
)

func TestInCI(t *testing.T) {
	for environ, want := range map[string]bool{
		"CI=true": true, "CI=woodpecker": true, "TF_BUILD=True": true,
		"CI=false TF_BUILD=True": false, "CI=0": false, "SHELL=/bin/sh MAILTO=root JENKINS_URL=x": false,
	} {
		if got := inCI(&cli.Env{Environ: strings.Fields(environ)}); got != want {
			t.Errorf("%s: got %v", environ, got)
		}
	}
}

func TestDescribeAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, list := range map[string][]client.Holder{
			" for 1m0s, since 1999-12-31T23:59:00Z": {{Age: time.Minute, AgeExact: true}},
			", the first for at least 1m0s":         {{Age: time.Minute}, {}},
			"":                                      {{}},
		} {
			if got := describeAge(list); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}
