package settings

import "slices"

// selections lists the flags that select what a command checks, shows or breaks.
var selections = []string{"prefix", "identity"}

// AllowRepeats lets the last value of each flag count.
func (t *Table) AllowRepeats() {
	for _, s := range t.rows {
		s.mayRepeat = true
	}
}

// checkRepeatedFlag returns an error if a flag has been given already, and must not be repeated. Some programs merge
// repeated flags and others use the last one, so a wrong guess would select the wrong nodes or keys. For any other flag the
// last value counts, because wrappers override their defaults that way.
func (s *Setting) checkRepeatedFlag() error {
	var fix string
	switch {
	case s.flagText == nil || s.mayRepeat:
		return nil
	case s.many:
		fix = "use one comma-separated list"
	case slices.Contains(selections, s.Name):
		fix = "run the command once for each value"
	default:
		return nil
	}
	return &Error{Setting: s.Name, Source: "--" + s.Name, Reason: "specified more than once", Fix: fix}
}
