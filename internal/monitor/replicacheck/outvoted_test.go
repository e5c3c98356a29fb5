package replicacheck

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
)

// playRound runs a round on n1. text has the samples of n1, n2 and so on, separated by "|". A peer's part can also
// contain "down", "nonvoter", "upgraded" or "replaced".
func playRound(c *Comparer, text string) {
	parts := strings.Split(text, "|")
	round := Round{Self: Member{"n1", "first"}, Version: "v1", Samples: samples(parts[0])}
	for i, part := range parts[1:] {
		peer := Member{fmt.Sprint("n", i+2), "first"}
		trait, hashes, hasTrait := strings.Cut(strings.TrimSpace(part), ":")
		if !hasTrait {
			hashes = trait
		}

		report := Report{Incarnation: "first", Version: "v1"}
		switch trait {
		case "upgraded":
			report.Version = "v2"
		case "replaced":
			peer.Incarnation = "second"
		}
		if trait != "down" {
			report.Samples = samples(hashes)
			c.Learn(peer.Node, report)
		}

		round.Peers = append(round.Peers, peer)
		if trait != "nonvoter" {
			round.Voters = append(round.Voters, peer)
		}
	}
	c.Compare(round)
}

func TestOutvoted(t *testing.T) {
	const lost = "1x | 1a | 1a"
	twice := func(round string) []string { return slices.Repeat([]string{round}, 2) }

	// want is the result of the last round. Every earlier one must have none.
	for name, tc := range map[string]struct {
		rounds []string
		want   string
	}{
		"two of three":            {twice(lost), "at index 1, n2, n3 share"},
		"three of five":           {twice("1x | 1a | 1a | 1a | down"), "n2, n3, n4 share"},
		"two are damaged alike":   {twice("1x | 1x | 1a | 1a | 1a"), "n3, n4, n5 share"},
		"three of four":           {twice("1x | 1a | 1a | 1a"), "n2, n3, n4 share"},
		"a nonvoter is no excuse": {twice("1x | 1a | 1a | nonvoter: 1x"), "n2, n3 share"},
		"a voter lags":            {twice("1x 2y | 1a 2b | 1a"), "at index 1,"},
		"this node lags":          {twice("1x | 1a 2b | 1a 2b"), "at index 1,"},
		"the index advances":      {[]string{lost, "1x 2y | 1a 2b | 1a 2b"}, "at index 2,"},
		"it names the agreement":  {[]string{"1a | 1a | 1a", lost, lost}, "last agreement: 1970-01-01T00:00:01Z"},

		"all agree":               {twice("1a | 1a | 1a"), ""},
		"another differs":         {twice("1a | 1a | 1x"), ""},
		"all differ":              {twice("1x | 1y | 1a"), ""},
		"alone":                   {twice("1x"), ""},
		"two voters":              {twice("1x | 1a"), ""},
		"two of four":             {twice("1x | 1a | 1a | down"), ""},
		"two of five":             {twice("1a | 1x | 1x | down | down"), ""},
		"different indexes":       {twice("1x 2y | 1a | 2a"), ""},
		"a nonvoter":              {twice("1x | 1a | nonvoter: 1a"), ""},
		"another version":         {twice("1x | upgraded: 1a | upgraded: 1a"), ""},
		"one of another version":  {twice("1x | 1a | upgraded: 1a"), ""},
		"a former incarnation":    {twice("1x | 1a | replaced: 1a"), ""},
		"the difference is over":  {twice("1x 2b | 1a 2b | 1a"), ""},
		"one bad sample":          {[]string{lost, "1a | 1a | 1a", lost}, ""},
		"the quorum is gone":      {[]string{lost, "1x | 1a | down", "1x | down | 1a", lost}, ""},
		"a voter has been added":  {[]string{lost, lost + " | down"}, ""},
		"the node has no samples": {twice(" | 1a | 1a"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := NewComparer(slog.New(slog.DiscardHandler))
			for i, round := range tc.rounds {
				if early := c.Result().Outvoted; early != "" {
					t.Fatalf("before round %d: %s", i, early)
				}
				playRound(c, round)
			}
			if got := c.Result().Outvoted; !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
				t.Errorf("got %q, want %q", got, tc.want)
			}

			// A leader goes on, and must not stop later for a proof that has lapsed.
			playRound(c, "1x | 1a | down")
			if got := c.Result().Outvoted; got != "" {
				t.Errorf("without a quorum: %s", got)
			}
		})
	}
}
