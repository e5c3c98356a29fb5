package setupcmd

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// assignments is the text of holdfast.yaml or holdfast.env, split so that one setting can be changed without touching
// any other line.
type assignments []assignment

// assignment is one setting or, without a name, any other line.
type assignment struct {
	name string
	text string // whole lines
}

var (
	assignmentStart = regexp.MustCompile(`^(?:export +)?["']?(\w[\w-]*)["']? *[:=]`)
	continuation    = regexp.MustCompile(`^(?:[ \t]+[^\s#]|- |\])`)
)

func parseAssignments(text string) (list assignments) {
	last := -1 // the latest setting
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\r\n") + "\n"
		list = append(list, assignment{text: line})
		if m := assignmentStart.FindStringSubmatch(line); m != nil {
			last = len(list) - 1
			list[last].name = m[1]
		} else if last >= 0 && continuation.MatchString(line) {
			list[last].text = list[last:].String() // with any comments in between
			list = list[:last+1]
		}
	}
	return list
}

func (list assignments) String() string {
	var text strings.Builder
	for _, a := range list {
		text.WriteString(a.text)
	}
	return text.String()
}

func (list assignments) index(name string) int {
	return slices.IndexFunc(list, func(a assignment) bool { return settings.SameName(a.name, name) })
}

// get returns a setting, whose text is empty if the list lacks it.
func (list assignments) get(name string) assignment {
	if i := list.index(name); i >= 0 {
		return list[i]
	}
	return assignment{name: name}
}

// set replaces a setting in its place, or appends it.
func (list *assignments) set(a assignment) {
	if i := list.index(a.name); i >= 0 {
		(*list)[i] = a
	} else {
		*list = append(*list, a)
	}
}

// value returns a YAML setting's value without its quotes and comments, or a variable's line.
func (a assignment) value() string {
	var parsed map[string]string
	if yaml.Unmarshal([]byte(a.text), &parsed) != nil {
		return strings.Replace(a.text, endOfExports, "", 1)
	}
	return parsed[a.name]
}

// differences returns the names of the settings that two files do not agree on.
func differences(a, b assignments) (names []string) {
	for _, each := range slices.Concat(a, b) {
		isListed := slices.ContainsFunc(names, func(name string) bool { return settings.SameName(name, each.name) })
		if each.name != "" && !isListed && a.get(each.name).value() != b.get(each.name).value() {
			names = append(names, each.name)
		}
	}
	return names
}

// merge applies the changes from base to next to the operator's edited copy of base. It fails if both have changed
// the same setting, to different values.
func merge(base, edited, next string) (string, error) {
	was := parseAssignments(base)
	result := parseAssignments(edited)
	now := parseAssignments(next)
	for _, name := range differences(was, now) {
		old := was.get(name)
		own := result.get(name)
		wanted := now.get(name)
		switch {
		case own.value() == wanted.value():
		case own.text == old.text, own.text == "", own.text == joinOnlyLine:
			result.set(wanted)
		case old.text != "" && own.value() == old.value(): // keep the operator's comment on it
			wanted.text = "# " + strings.ReplaceAll(strings.TrimSpace(own.text), "\n", "\n# ") + "\n" + wanted.text
			result.set(wanted)
		default:
			return "", fmt.Errorf("both your file and %s have changed %s; delete that setting from one of them", planFile, name)
		}
	}
	return result.String(), nil
}
