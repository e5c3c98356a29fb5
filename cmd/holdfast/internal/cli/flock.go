package cli

import (
	"regexp"
	"strings"
)

// flockOptions lists the options of flock(1), each with what to do in its place. Its --help and
// --conflict-exit-code are ours too.
var flockOptions = []struct {
	letters string
	names   []string
	remedy  string
}{
	{"n", []string{"nonblocking", "nb"}, "write --wait 0s"},
	{"w", []string{"timeout"}, "write --wait and the time"},
	{"s", []string{"shared"}, "write --shared"},
	{"xe", []string{"exclusive"}, "write nothing, because a lock is exclusive by default"},
	{"c", []string{"command"}, "write holdfast lock KEY -- sh -c 'COMMAND'"},
	{"u", []string{"unlock"}, "run holdfast release KEY TOKEN"},
	{"o", []string{"close"}, "write --leave-running"},
	{"F", []string{"no-fork", "verbose"}, "write nothing"},
	{"V", []string{"version"}, "run holdfast version"},
}

// flockLetters matches one or more short options of flock(1). The last may have its number attached, as in -xw5.
var flockLetters = regexp.MustCompile(`^-([nsxeuoFV]*[wE][\d.]*|[nsxeuoFV]*c|[nsxeuoFV]+)$`)

// FlockRemedy says what to write in place of word if word is an option of flock(1), or several short ones in one.
// Otherwise it returns "".
func FlockRemedy(word string) string {
	name, isLong := strings.CutPrefix(word, "--")
	name, _, _ = strings.Cut(name, "=")
	isShort := flockLetters.MatchString(word)

	var remedies []string
	for _, option := range flockOptions {
		for _, letter := range option.letters {
			if isShort && strings.ContainsRune(word, letter) {
				remedies = append(remedies, "for flock's -"+string(letter)+", "+option.remedy)
			}
		}
		for _, long := range option.names {
			if isLong && name != "" && strings.HasPrefix(long, name) { // flock accepts abbreviations
				return "for flock's --" + name + ", " + option.remedy
			}
		}
	}
	return strings.Join(remedies, "; ")
}
