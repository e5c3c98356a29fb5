package lockcmd

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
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

// Each page of holders costs the leader the same, so naming three of them must take one page.
func TestNamingHoldersReadsOnePage(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		const holders = 1000
		cl := c.Client()
		var last *client.Lock
		for range holders {
			var err error
			if last, err = cl.Acquire(t.Context(), "seats", client.WithLimit(holders), client.WithLease(time.Hour)); err != nil {
				t.Fatal(err)
			}
		}

		page := lookUpHolders(t.Context(), cl, "seats", 0)
		if len(page.List) > holders/5 || strings.Count(page.describe(), "token") != 3 || !strings.HasSuffix(page.describe(), " and 997 more") {
			t.Errorf("read %d holders for %q", len(page.List), page.describe())
		}

		if err := last.ReleaseAfter(t.Context(), time.Minute); err != nil {
			t.Fatal(err)
		}
		if err := explainNotHeld(t.Context(), cl, "seats", last.Token(), client.ErrNotHeld); !strings.Contains(err.Error(), "is free in") {
			t.Errorf("the newest holder is told %q", err)
		}
	})
}
