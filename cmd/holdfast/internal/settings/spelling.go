package settings

import (
	"slices"
	"strings"
)

// words splits the name of a flag, key or variable into lower-case words.
func words(name string) []string {
	return strings.FieldsFunc(strings.ToLower(strings.TrimPrefix(name, Prefix)), func(r rune) bool { return r == '-' || r == '_' })
}

// Fold removes case and separators, so that node-id, node_id and nodeId are equal.
func Fold(name string) string { return strings.Join(words(name), "") }

// SameName reports whether two keys are spellings of the same setting.
func SameName(a, b string) bool { return Fold(a) == Fold(b) }

// equivalentWords maps words to those that settings use in their place.
var equivalentWords = map[string]string{
	"address": "addr", "advertised": "advertise", "certificate": "cert", "directory": "dir", "file": "", "path": "",
}

// gist reduces a name to its sorted, significant words, so that tls-client-cert-file equals client-tls-cert.
func gist(name string) string {
	all := words(name)
	for i, w := range all {
		if usual, ok := equivalentWords[w]; ok {
			all[i] = usual
		}
	}
	slices.Sort(all)
	return strings.Join(all, "")
}

// misspelling returns the known name that wrong most likely stands for, or "". It is strict, because a
// match keeps a node from starting: one typing error is allowed in a short name and two in a long one.
func misspelling(wrong string, known []string) string {
	return closest(wrong, known, func(length int) int { return min(1+length/8, 2) })
}

// Resemble returns the known name that typed stands for, or "". exact means that they differ at most in case
// and separators.
func Resemble(typed string, known []string) (name string, exact bool) {
	name = misspelling(typed, known)
	return name, name != "" && Fold(name) == Fold(typed)
}

// suggestion is a more tolerant misspelling, for a name that is rejected in any case.
func suggestion(wrong string, known []string) string {
	return closest(wrong, known, func(length int) int { return 1 + length/4 })
}

// closest returns the known name with the fewest differences from wrong, if they are within the limit for
// a name of its length.
func closest(wrong string, known []string, limit func(length int) int) (best string) {
	wrongGist := gist(wrong)
	wrongFolded := Fold(wrong)
	fewest := 0
	for _, name := range known {
		folded := Fold(name)
		d := 0
		if wrongGist != gist(name) {
			if len(wrongFolded)-len(folded) > limit(len(folded)) {
				continue // the distance is at least the difference in length, and is costly for a long text
			}
			d = distance(wrongFolded, folded)
		}
		if d <= limit(len(folded)) && (best == "" || d < fewest) {
			best = name
			fewest = d
		}
	}
	return best
}

// distance returns the number of insertions, deletions, substitutions and swaps of adjacent letters that
// turn a into b (the optimal string alignment distance).
func distance(a, b string) int {
	var before, previous []int
	for i := range len(a) + 1 {
		row := make([]int, len(b)+1)
		for j := range row {
			switch {
			case i == 0 || j == 0:
				row[j] = i + j
			case a[i-1] == b[j-1]:
				row[j] = previous[j-1]
			default:
				row[j] = 1 + min(previous[j-1], previous[j], row[j-1])
				if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
					row[j] = min(row[j], 1+before[j-2])
				}
			}
		}
		before = previous
		previous = row
	}
	return previous[len(b)]
}
