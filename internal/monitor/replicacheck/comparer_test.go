package replicacheck

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

// samples parses a text such as "1a 2b": the hash a at index 1, and b at index 2. Each was taken at the second of its index.
func samples(text string) (list []Sample) {
	for _, word := range strings.Fields(text) {
		index := word[0] - '0'
		list = append(list, Sample{Index: uint64(index), Hash: uint64(word[1]), Taken: time.Unix(int64(index), 0)})
	}
	return list
}

// step is one round on n1. A peer's text is its samples, or "down", "removed" or "replaced".
type step struct {
	n1, n2, n3 string

	groups string
	agreed int64
	logged string
}

func TestComparer(t *testing.T) {
	agreement := step{"1a", "1a", "1a", "", 1, `"replicas agree" index=1 leader=n2`}
	difference := step{"1a 2b", "1a 2b", "1a 2x", "n1, n2 | n3", 1, `index=2 leader=n2 last_agreement=1970-01-01T00:00:01Z`}
	stands := func(n1, n2, n3 string) step { return step{n1, n2, n3, difference.groups, 1, ""} }
	const unknown = "not all have been compared"

	for name, steps := range map[string][]step{
		"an agreement is logged once": {agreement, {"1a 2b", "1a 2b", "1a 2b", "", 2, ""}},
		"a difference is logged once": {agreement, difference, stands("3c", "3c", "3y")},
		"a difference ends":           {agreement, difference, {"2b 3c", "2b 3c", "2x 3c", "", 3, "replicas agree"}},
		"an idle node is damaged":     {agreement, {"1a", "1x", "1a", "n1, n3 | n2", 1, "replicas differ"}, agreement},
		"all differ":                  {{"1a", "1b", "1c", "n1 | n2 | n3", 0, "last_agreement=none"}},
		"a peer lags":                 {{"1a 2b 3c", "3c 4d", "1a", "", 1, "replicas agree"}},
		"an intact peer is down":      {agreement, {"2b", "2b", "down", "", 1, ""}},
		"never compared":              {{"2b", "1x 3y", "down", "", 0, ""}, {"2b", "2b", "down", "", 0, ""}},
		"alone":                       {{"1a", "removed", "removed", "", 0, ""}},

		"a differing peer is down":     {agreement, difference, stands("7g", "7g", "down")},
		"a differing peer restarts":    {agreement, difference, stands("1a 2b", "2b", ""), stands("1a 2b", "2b", "1a")},
		"a differing peer is removed":  {agreement, difference, {"3c", "3c", "removed", "", 3, "replicas agree"}},
		"a differing peer is replaced": {agreement, difference, {"2b", "2b", "replaced", "", 1, unknown}},
		"an earlier agreement forms no group": {
			agreement,
			{"1a 2x", "1a 2b", "1a", "n1 | n2; not compared: n3", 1, "replicas differ"},
			{"1a 2x", "1a 2b", "1a 2b", "n1 | n2, n3", 1, "replicas differ"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			c := NewComparer(slog.New(slog.NewTextHandler(&log, nil)))
			for i, s := range steps {
				log.Reset()
				s.run(c)
				got := c.Result()
				if got.Groups != s.groups || max(got.LastAgreement.Unix(), 0) != s.agreed {
					t.Errorf("round %d: %+v, want %q and an agreement at %d", i, got, s.groups, s.agreed)
				}
				if !strings.Contains(log.String(), s.logged) || (s.logged == "" && log.Len() > 0) {
					t.Errorf("round %d has logged %q, want %q", i, &log, s.logged)
				}
			}
		})
	}
}

func (s step) run(c *Comparer) {
	round := Round{Self: Member{"n1", "first"}, Samples: samples(s.n1), Leader: "n2"}
	for node, text := range map[string]string{"n2": s.n2, "n3": s.n3} {
		peer := Member{node, "first"}
		switch text {
		case "removed":
			continue
		case "down":
		case "replaced":
			c.Learn(node, Report{Incarnation: "first", Samples: samples("2x")}) // a late answer
			peer.Incarnation = "second"
		default:
			c.Learn(node, Report{Incarnation: "first", Samples: samples(text)})
		}
		round.Peers = append(round.Peers, peer)
	}
	c.Compare(round)
}
