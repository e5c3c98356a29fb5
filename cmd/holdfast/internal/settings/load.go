package settings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/redact"
	"github.com/holdfast-lock/holdfast/internal/textfile"
	"github.com/holdfast-lock/holdfast/internal/yamlfile"
)

// Sources lists where values come from besides the flags.
type Sources struct {
	Environ []string // "NAME=value", as returned by os.Environ
	File    string   // path of the YAML file; empty for none
}

// Load applies the file and the environment, with flags taking precedence. It returns the first invalid
// setting as an *Error, after which the stored values are undefined. An empty variable counts as unset.
// Variables that are not in the table are ignored; see UnknownVariables.
func (t *Table) Load(src Sources) error {
	env := variables(src.Environ)
	if src.File != "" {
		if err := t.loadFile(src.File); err != nil {
			return err
		}
	}
	for _, s := range t.rows {
		if text := env[s.Env()]; text != "" && !t.local {
			if err := s.parse(text); err != nil {
				return &Error{Setting: s.Name, Source: s.Env(), Reason: err.Error(), Fix: s.hint}
			}
			s.given = true
		}
		if s.flagText != nil {
			s.given = true
			if err := s.parse(*s.flagText); err != nil {
				return &Error{Setting: s.Name, Source: "--" + s.Name, Reason: err.Error(), Fix: s.hint}
			}
		}
	}
	return nil
}

// loadFile stores the values of one YAML file.
func (t *Table) loadFile(path string) error {
	bad := func(reason, fix string) error {
		return &Error{Setting: "config", Source: "--config " + path, Reason: reason, Fix: fix}
	}
	expanded, err := ExpandPath(path)
	if err != nil {
		return bad(err.Error(), "")
	}
	if err := redact.CheckPaths(expanded); err != nil {
		return &Error{Setting: "config", Source: "--config", Reason: err.Error()}
	}
	text, err := textfile.Read(expanded)
	if err != nil {
		return bad(err.Error(), "")
	}
	doc, err := Parse(text)
	if err != nil {
		return bad(err.Error(), textfile.Diagnose(text))
	}
	if root := doc.Content[0]; root.Kind != yaml.MappingNode && root.Tag != "!!null" {
		return bad("expected \"name: value\" lines", "for example \"node-id: n1\"")
	}
	return t.LoadMapping(path, doc)
}

// Parse returns the document in a file of settings. Its aliases may add as much as a file may hold.
func Parse(text []byte) (*yaml.Node, error) { return yamlfile.Parse(text, textfile.MaxBytes) }

// LoadMapping stores the values of a YAML document, or of a mapping in one. path names the file in errors.
func (t *Table) LoadMapping(path string, root *yaml.Node) error {
	if root.Kind == yaml.DocumentNode {
		root = root.Content[0]
	}
	root = yamlfile.Resolve(root)
	if root.IsZero() || root.Tag == "!!null" {
		return nil
	}
	if root.Kind != yaml.MappingNode {
		return &Error{Source: fmt.Sprintf("%s, line %d", path, root.Line), Reason: "expected \"name: value\" lines"}
	}

	rows := make(map[string]*Setting)
	for _, s := range t.rows {
		if !s.NoFile {
			rows[Fold(s.Name)] = s
		}
	}

	// Go on after an error, because a later key may set the format in which it is logged.
	var first error
	seen := make(map[string]bool)
	for pair := range slices.Chunk(root.Content, 2) {
		key := pair[0]
		s := rows[Fold(key.Value)]
		switch {
		case s != nil:
			first = cmp.Or(first, loadKey(s, path, key, pair[1], seen))
		case first == nil: // a suggestion takes too long to look for one for each of many keys
			first = t.unknownKey(path, key)
		}
	}
	return first
}

func keyError(path string, key *yaml.Node, reason, fix string) error {
	source := fmt.Sprintf("%s in %s, line %d", yamlfile.Name(key.Value), path, key.Line)
	return &Error{Setting: key.Value, Source: source, Reason: escape.Shorten(reason, 300), Fix: fix}
}

func (t *Table) unknownKey(path string, key *yaml.Node) error {
	var known []string
	for _, s := range t.rows {
		if !s.NoFile {
			known = append(known, s.Name)
		}
	}

	fix := "remove it"
	if near := suggestion(key.Value, known); near != "" {
		fix = "did you mean " + near + "?"
	}
	return keyError(path, key, "unknown setting", fix)
}

func loadKey(s *Setting, path string, key, value *yaml.Node, seen map[string]bool) error {
	bad := func(reason, fix string) error { return keyError(path, key, reason, fix) }
	if seen[s.Name] {
		return bad("duplicate key", "set "+s.Name+" once")
	}
	seen[s.Name] = true
	if s.section != nil {
		*s.section = *value
		s.given = true
		return nil
	}
	text, ok := scalar(value)
	if !ok && !s.many {
		return bad("expected a single value", "quote a value that begins with [ or {")
	}
	if !ok {
		items, ok := listItems(value)
		if !ok {
			return bad("expected a list of values or of \"id: address\" items", "write one per line, and quote an address that begins with [")
		}
		text = strings.Join(items, ",")
	}
	if text == "" {
		s.tilde = yamlfile.Resolve(value).Value == "~"
		return nil
	}
	if err := checkQuotes(value); err != nil {
		return bad(err.Error(), "")
	}
	if err := s.parse(text); err != nil {
		return bad(err.Error(), s.hint)
	}
	s.given = true
	return nil
}

// Assumed reports whether the setting exists and no source has set it, so that it has its default.
func (t *Table) Assumed(name string) bool {
	s := t.lookup(name)
	return s != nil && !s.given
}

// FromFlag reports whether the command line sets the setting.
func (t *Table) FromFlag(name string) bool {
	s := t.lookup(name)
	return s != nil && s.flagText != nil
}

// Has reports whether the table declares the setting.
func (t *Table) Has(name string) bool { return t.lookup(name) != nil }

// BareTilde reports whether the file gives the setting as an unquoted ~. That leaves it unset, although the
// user may have meant the home directory.
func (t *Table) BareTilde(name string) bool {
	s := t.lookup(name)
	return s != nil && s.tilde
}

// checkQuotes looks for typographic quotes around a value, or around any of its items.
func checkQuotes(n *yaml.Node) error {
	for _, child := range yamlfile.Resolve(n).Content {
		if err := checkQuotes(child); err != nil {
			return err
		}
	}
	return yamlfile.CheckQuotes(n)
}

// scalar returns the text of a single value, which is empty for null.
func scalar(n *yaml.Node) (text string, ok bool) {
	n = yamlfile.Resolve(n)
	if n.Tag == "!!null" {
		return "", true
	}
	return n.Value, n.Kind == yaml.ScalarNode
}

// listItems converts a sequence or a mapping to the items of the equivalent flag.
func listItems(n *yaml.Node) (items []string, ok bool) {
	n = yamlfile.Resolve(n)
	if n.Kind == yaml.MappingNode {
		return pairs(n)
	}
	for _, child := range n.Content {
		item, ok := scalar(child)
		if !ok {
			item, ok = mappingItem(yamlfile.Resolve(child))
		}
		if !ok {
			return nil, false
		}
		items = append(items, item)
	}
	return items, true
}

// pairs converts a mapping of single values to "key=value" items.
func pairs(n *yaml.Node) (items []string, ok bool) {
	for entry := range slices.Chunk(n.Content, 2) {
		key, keyOK := scalar(entry[0])
		value, valueOK := scalar(entry[1])
		if !keyOK || !valueOK {
			return nil, false
		}
		items = append(items, key+"="+value)
	}
	return items, true
}

// mappingItem converts an item of a sequence, {n1: host} or {id: n1, address: host}, to "n1=host".
func mappingItem(n *yaml.Node) (item string, ok bool) {
	if n.Kind != yaml.MappingNode {
		return "", false
	}
	fields, _ := pairs(n)
	if len(fields) == 1 {
		return fields[0], true
	}
	var id, addr string
	for _, field := range fields {
		switch key, value, _ := strings.Cut(field, "="); Fold(key) {
		case "id", "nodeid", "name":
			id = value
		case "address", "addr", "peeraddr":
			addr = value
		}
	}
	return id + "=" + addr, len(fields) == 2 && id != "" && addr != ""
}
