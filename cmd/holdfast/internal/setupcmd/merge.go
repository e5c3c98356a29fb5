package setupcmd

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/yamlfile"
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
	var lines []string
	for line := range strings.Lines(text) {
		lines = append(lines, strings.TrimRight(line, "\r\n")+"\n")
	}

	for len(lines) > 0 {
		a := assignment{}
		length := 1
		if m := assignmentStart.FindStringSubmatch(lines[0]); m != nil {
			a.name = m[1]
			length = settingLength(lines)
		}
		a.text = strings.Join(lines[:length], "")
		list = append(list, a)
		lines = lines[length:]
	}
	return list
}

// settingLength returns how many lines the setting on the first one has, with any comments between them.
func settingLength(lines []string) int {
	length := 1
	for i := 1; i < len(lines) && !assignmentStart.MatchString(lines[i]); i++ {
		if continuation.MatchString(lines[i]) {
			length = i + 1
		}
	}
	return length
}

func (list assignments) String() string {
	var text strings.Builder
	for _, a := range list {
		text.WriteString(a.text)
	}
	return text.String()
}

func (list assignments) index(name string) int {
	folded := settings.Fold(name)
	return slices.IndexFunc(list, func(a assignment) bool { return settings.Fold(a.name) == folded })
}

// byName returns what get would, for each folded name.
func (list assignments) byName() map[string]assignment {
	named := map[string]assignment{}
	for _, a := range slices.Backward(list) {
		named[settings.Fold(a.name)] = a
	}
	return named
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
	entries, err := parseEntries(a.text)
	if err == nil && len(entries) == 0 {
		return ""
	}
	if err == nil && entries[0].Key == a.name {
		if value, ok := yamlfile.Text(entries[0].Value); ok {
			return value
		}
	}
	return strings.Replace(a.text, endOfExports, "", 1)
}

// parseEntries returns the settings in YAML text.
func parseEntries(text string) ([]yamlfile.Entry, error) {
	doc, err := settings.Parse([]byte(text))
	if err != nil {
		return nil, err
	}
	return yamlfile.Entries(doc.Content[0])
}

// differences returns the names of the settings that two files do not agree on.
func differences(a, b assignments) (names []string) {
	inA := a.byName()
	inB := b.byName()
	compared := map[string]bool{}
	for _, each := range slices.Concat(a, b) {
		name := settings.Fold(each.name)
		if each.name == "" || compared[name] {
			continue
		}

		compared[name] = true
		if inA[name].value() != inB[name].value() {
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
