package drift

import "testing"

// A setting that only some members' version reports is compared among those members.
func TestCompareDuringAnUpgrade(t *testing.T) {
	old := Settings{"max-lease": "1h"}
	upgraded := func(value string) Settings { return Settings{"max-lease": "1h", "added": value} }

	for name, c := range map[string]struct {
		members     map[string]Settings
		differences int
	}{
		"the upgraded nodes agree":  {map[string]Settings{"n1": upgraded("set"), "n2": upgraded("set"), "n3": old}, 0},
		"the upgraded nodes differ": {map[string]Settings{"n1": upgraded("set"), "n2": upgraded(Unset), "n3": old}, 1},
	} {
		if found := Compare(c.members); len(found) != c.differences {
			t.Errorf("%s: %v", name, found)
		}
	}
}
