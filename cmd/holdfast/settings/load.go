package settings

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"sort"
	"strings"

	"go.yaml.in/yaml/v3"
)

// maxFileBytes bounds a configuration file: a wrong path must not fill memory.
const maxFileBytes = 1 << 20

// serviceLink matches the service link variables that Kubernetes injects into every pod for each
// service in its namespace. A service named "holdfast" or "holdfast-peer" produces variables with our
// prefix, and rejecting them would keep pods from starting.
var serviceLink = regexp.MustCompile(`^HOLDFAST(_[A-Z0-9_]+)?_(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT(_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)$`)

var portOfLink = regexp.MustCompile(`_PORT_[0-9]+_(TCP|UDP|SCTP)_PORT$`)

// Sources lists where values come from besides the flags.
type Sources struct {
	Environ []string // "NAME=value", as returned by os.Environ
	Known   []string // other HOLDFAST_* names to accept
	File    string   // path of the YAML file; empty for none
}

// Load applies the file and the environment, with flags taking precedence. It returns the first invalid
// setting as an *Error, after which the stored values are undefined. An empty variable counts as unset.
func (t *Table) Load(src Sources) error {
	env, err := t.environment(src)
	if err != nil {
		return err
	}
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

// environment returns the HOLDFAST_* variables and rejects unknown ones. It reports the first in sorted
// order, so that the error is deterministic.
func (t *Table) environment(src Sources) (map[string]string, error) {
	known := make(map[string]bool)
	if !t.local {
		for _, s := range t.rows {
			known[s.Env()] = true
		}
	}
	for _, name := range src.Known {
		known[name] = true
	}
	ours := make(map[string]string)
	var unknown []string
	for _, pair := range src.Environ {
		name, text, _ := strings.Cut(pair, "=")
		if !strings.HasPrefix(name, Prefix) || text == "" {
			continue
		}
		if !known[name] && !isServiceLink(name, text) {
			unknown = append(unknown, name)
		}
		ours[name] = text
	}
	if len(unknown) > 0 {
		sort.Strings(unknown)
		fix := "unset it"
		if near := nearest(unknown[0], known); near != "" {
			fix = "did you mean " + near + "?"
		}
		return nil, &Error{Setting: unknown[0], Source: "environment variable " + unknown[0], Reason: "unknown setting", Fix: fix}
	}
	return ours, nil
}

// isServiceLink reports whether a variable is a Kubernetes service link. A bare NAME_PORT counts only
// if it holds a URL, so that a mistaken HOLDFAST_CLIENT_PORT=7420 is still reported.
func isServiceLink(name, text string) bool {
	if !serviceLink.MatchString(name) {
		return false
	}
	return !strings.HasSuffix(name, "_PORT") || strings.HasSuffix(name, "_SERVICE_PORT") ||
		strings.Contains(text, "://") || portOfLink.MatchString(name)
}

// loadFile stores the values of one YAML file.
func (t *Table) loadFile(path string) error {
	bad := func(reason, fix string) error {
		return &Error{Setting: "config", Source: "--config " + path, Reason: reason, Fix: fix}
	}
	text, err := readFile(path)
	if err != nil {
		return bad(err.Error(), "")
	}
	var doc yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(text))
	if err := dec.Decode(&doc); errors.Is(err, io.EOF) {
		return nil // an empty file sets nothing
	} else if err != nil {
		return bad("invalid YAML: "+strings.TrimPrefix(err.Error(), "yaml: "), "")
	}
	if err := dec.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return bad("contains more than one YAML document", "keep one")
	}
	root := doc.Content[0]
	if root.Kind == yaml.ScalarNode && root.Tag == "!!null" {
		return nil
	}
	if root.Kind != yaml.MappingNode {
		return bad("expected \"name: value\" lines", "for example \"node-id: n1\"")
	}
	seen := make(map[string]bool)
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		if err := t.loadKey(path, key, value, seen); err != nil {
			return err
		}
	}
	return nil
}

func (t *Table) loadKey(path string, key, value *yaml.Node, seen map[string]bool) error {
	bad := func(reason, fix string) error {
		source := fmt.Sprintf("%s in %s, line %d", key.Value, path, key.Line)
		return &Error{Setting: key.Value, Source: source, Reason: reason, Fix: fix}
	}
	s := t.lookup(key.Value)
	if s == nil || s.NoFile {
		known := make(map[string]bool)
		for _, s := range t.rows {
			known[s.Name] = true
		}
		fix := "remove it"
		if near := nearest(key.Value, known); near != "" {
			fix = "did you mean " + near + "?"
		}
		return bad("unknown setting", fix)
	}
	if seen[s.Name] {
		return bad("duplicate key", "keep one")
	}
	seen[s.Name] = true
	text, ok := flatten(value, s.many)
	if !ok {
		return bad("expected a single value", "")
	}
	if text == "" {
		return nil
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

// flatten converts a YAML value to the equivalent flag text.
func flatten(n *yaml.Node, many bool) (string, bool) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	switch {
	case n.Kind == yaml.ScalarNode && n.Tag == "!!null":
		return "", true
	case n.Kind == yaml.ScalarNode:
		return n.Value, true
	case !many:
		return "", false
	}
	step := 1
	if n.Kind == yaml.MappingNode {
		step = 2
	}
	var items []string
	for i := 0; i+step <= len(n.Content); i += step {
		if n.Content[i].Kind != yaml.ScalarNode || n.Content[i+step-1].Kind != yaml.ScalarNode {
			return "", false
		}
		item := n.Content[i].Value
		if step == 2 {
			item += "=" + n.Content[i+1].Value
		}
		items = append(items, item)
	}
	return strings.Join(items, ","), true
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxFileBytes {
		return nil, fmt.Errorf("file is larger than %d bytes; check the path", maxFileBytes)
	}
	return text, nil
}

// nearest returns the known name closest to a misspelled one, or "" if none is close.
func nearest(wrong string, known map[string]bool) string {
	best, bestDistance := "", len(strings.TrimPrefix(wrong, Prefix))/4+2
	for name := range known {
		d := distance(wrong, name)
		if d < bestDistance || d == bestDistance && best != "" && name < best {
			best, bestDistance = name, d
		}
	}
	return best
}

// distance returns the Levenshtein distance between two names.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost = 1 + min(diagonal, row[j], row[j+1])
			}
			diagonal, row[j+1] = row[j+1], cost
		}
	}
	return row[len(b)]
}
