package setupcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

const noRules = `# Who may do what. Edit the copy next to cluster.yaml, run "holdfast setup" again, and install it on every node.
# The nodes are listed so that root can run the operator commands on them.
clients: {}
`

const (
	revokedSection = "revoked-certificates"
	revokedComment = "# Certificates that became valid before these times are refused. Deleting a line makes them work again."
)

// rules is the operator's access file. Its methods change single lines where they can, and otherwise format the file
// again, with its comments. Each takes many identities at once, because an edit parses the whole file.
type rules struct {
	*secure.Access // text, parsed
	path           string
	text           []byte
	changed        bool
}

func loadRules(path string, isNew bool) (*rules, error) {
	text, err := textfile.Read(path)
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && isNew:
		r := &rules{path: path}
		return r, r.setText(noRules)
	case missing:
		return nil, exit.Configf("%s is missing: restore it, for example from a node", path)
	}
	saved, err := (&secure.Reloader{Log: slog.New(slog.DiscardHandler)}).Access(path)
	if err != nil {
		return nil, exit.Configf("%v", err)
	}
	if !strings.HasSuffix(string(text), "\n") { // a node would suspect a partial copy
		text = append(text, '\n')
	}
	return &rules{path: path, text: text, Access: saved}, nil
}

// setText replaces the rules, unless an edit has made them invalid.
func (r *rules) setText(text string) error {
	parsed, err := secure.ParseAccess([]byte(text))
	if err != nil {
		return exit.Configf("cannot update %s: %v; write it in block style and without aliases", r.path, err)
	}
	r.Access = parsed
	r.text = []byte(text)
	r.changed = true
	return nil
}

// document returns the syntax tree of the rules.
func (r *rules) document() *yaml.Node {
	var doc yaml.Node
	_ = yaml.Unmarshal(r.text, &doc) // the text is valid
	return &doc
}

func (r *rules) setDocument(doc *yaml.Node) error {
	text, err := encode(doc)
	if err != nil {
		return err
	}
	return r.setText(string(text))
}

// newIdentity returns the key and the value of an entry under "clients".
func newIdentity(name string, proofs []secure.Proof, admin bool) ([]*yaml.Node, error) {
	rule := fmt.Sprintf("acquire: [%q]\n", name+"/")
	if admin {
		rule = "acquire: [\"*\"]\nbreak: [\"*\"]\nadmin: true\n"
	}
	var value yaml.Node
	if err := yaml.Unmarshal([]byte(rule), &value); err != nil {
		return nil, err
	}
	if len(proofs) > 0 {
		setProofs(value.Content[0], proofs)
	}
	return newEntry(name, value.Content[0]), nil
}

func newEntry(name string, value *yaml.Node) []*yaml.Node {
	var key yaml.Node
	key.SetString(name)
	return []*yaml.Node{&key, value}
}

// insert adds keys and values, which alternate, at the top of a section.
func (r *rules) insert(section string, added []*yaml.Node) error {
	if len(added) == 0 {
		return nil
	}

	doc := r.document()
	heading, entries := entry(doc.Content[0], section)
	if entries.Kind == yaml.AliasNode {
		return exit.Configf("%s: %s is not a plain mapping: add %s by hand", r.path, section, added[0].Value)
	}
	if (entries.Style|doc.Content[0].Style)&yaml.FlowStyle != 0 {
		entries.Kind = yaml.MappingNode
		entries.Tag = ""
		entries.Style = 0
		entries.Content = append(added, entries.Content...)
		return r.setDocument(doc)
	}
	block, err := encode(&yaml.Node{Kind: yaml.MappingNode, Content: added})
	if err != nil {
		return err
	}
	indent := 2
	if len(entries.Content) > 0 {
		indent = entries.Content[0].Column - 1
	}
	var indented []string
	for line := range strings.Lines(string(block)) {
		indented = append(indented, strings.Repeat(" ", indent)+line)
	}
	return r.setText(strings.Join(slices.Insert(r.lines(), heading.Line, indented...), ""))
}

func (r *rules) lines() []string { return strings.SplitAfter(string(r.text), "\n") }

// revoke refuses the certificates of each identity that became valid before its time.
func (r *rules) revoke(before map[string]time.Time) error {
	if len(before) == 0 {
		return nil
	}

	root := r.document().Content[0]
	section := lookup(root, revokedSection)
	lines := r.lines()
	if section == nil && root.Style&yaml.FlowStyle == 0 {
		lines = append(lines, fmt.Sprintf("\n%s\n%s:\n", revokedComment, revokedSection))
	}

	var added []*yaml.Node
	stamps := map[*yaml.Node]string{} // by the value that each replaces
	for _, name := range slices.Sorted(maps.Keys(before)) {
		stamp := before[name].UTC().Format(time.RFC3339)
		switch old := lookup(section, name); {
		case old == nil:
			added = append(added, newEntry(name, &yaml.Node{Kind: yaml.ScalarNode, Value: stamp})...)
		case old.Kind != yaml.ScalarNode || old.Anchor != "":
			return exit.Configf("%s, line %d: write the time of %s without an anchor or alias", r.path, old.Line, name)
		default:
			stamps[old] = stamp
		}
	}

	// A replacement moves the values that follow it on its line, so those come first.
	fromRight := func(a, b *yaml.Node) int { return b.Column - a.Column }
	for _, old := range slices.SortedFunc(maps.Keys(stamps), fromRight) {
		line := []rune(lines[old.Line-1])
		lines[old.Line-1] = string(line[:old.Column-1]) + strings.Replace(string(line[old.Column-1:]), old.Value, stamps[old], 1)
	}
	if err := r.setText(strings.Join(lines, "")); err != nil {
		return err
	}
	return r.insert(revokedSection, added)
}

// setSecrets replaces the secrets of identities that have some.
func (r *rules) setSecrets(proofs map[string][]secure.Proof) error {
	var replacements []string
	for name, next := range proofs {
		if old := r.Proofs(name); len(old) == 1 && len(next) == 1 {
			replacements = append(replacements, old[0].String(), next[0].String())
		}
	}
	if len(replacements) > 0 {
		if err := r.setText(strings.NewReplacer(replacements...).Replace(string(r.text))); err != nil {
			return err
		}
	}

	// The others have several hashes, or one that is spelled differently.
	isDone := func(name string) bool { return slices.Equal(r.Proofs(name), proofs[name]) }
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(proofs)), isDone)
	if len(others) == 0 {
		return nil
	}

	doc := r.document()
	for _, name := range others {
		rule := lookup(lookup(doc.Content[0], "clients"), name)
		if rule == nil || rule.Kind != yaml.MappingNode {
			return exit.Configf("%s: write the entry of %s without an alias, so that its secrets can be replaced", r.path, name)
		}
		setProofs(rule, proofs[name])
	}
	return r.setDocument(doc)
}

// setProofs sets the secrets in a client's entry. Comments on the previous ones move above the list.
func setProofs(rule *yaml.Node, proofs []secure.Proof) {
	key, list := entry(rule, "secrets")
	key.HeadComment = strings.Join(append(comments(key), comments(list)...), "\n")
	key.LineComment = ""
	key.FootComment = ""
	*list = yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
	for _, proof := range proofs {
		list.Content = append(list.Content, &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: proof.String()})
	}
}

func (r *rules) save() error {
	if !r.changed {
		return nil
	}
	return writeFile(r.path, r.text, 0o600, -1, -1)
}
