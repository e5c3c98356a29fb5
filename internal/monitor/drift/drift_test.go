package drift

import (
	"testing"
	"time"
)

// Nodes of 0.19 report no-grants-until, and later ones do not.
func TestCompareDuringAnUpgrade(t *testing.T) {
	old := func(value string) Settings { return Settings{"max-lease": "1h", "no-grants-until": value} }
	upgraded := Settings{"max-lease": "1h"}
	future := time.Now().Add(time.Hour).Format(time.RFC3339Nano)
	past := time.Now().Add(-time.Hour).Format(time.RFC3339Nano)

	for name, c := range map[string]struct {
		members     map[string]Settings
		differences int
	}{
		"the old nodes agree":             {map[string]Settings{"n1": old(future), "n2": old(future), "n3": upgraded}, 0},
		"one old node lacks the time":     {map[string]Settings{"n1": old(future), "n2": old(Unset), "n3": upgraded}, 1},
		"the last report has a past time": {map[string]Settings{"n1": old(past), "n2": old(Unset), "n3": upgraded}, 0},
	} {
		if found := Compare(c.members); len(found) != c.differences {
			t.Errorf("%s: %v", name, found)
		}
	}
}
