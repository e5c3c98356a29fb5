package setupcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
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
// again, with its comments.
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

// add inserts an identity.
func (r *rules) add(name string, proofs []secure.Proof, admin bool) error {
	rule := fmt.Sprintf("acquire: [%q]\n", name+"/")
	if admin {
		rule = "acquire: [\"*\"]\nbreak: [\"*\"]\nadmin: true\n"
	}
	var value yaml.Node
	if err := yaml.Unmarshal([]byte(rule), &value); err != nil {
		return err
	}
	if len(proofs) > 0 {
		setProofs(value.Content[0], proofs)
	}
	return r.insert("clients", name, value.Content[0])
}

// insert adds an entry at the top of a section.
func (r *rules) insert(section, name string, value *yaml.Node) error {
	var key yaml.Node
	key.SetString(name)
	added := []*yaml.Node{&key, value}
	doc := r.document()
	heading, entries := entry(doc.Content[0], section)
	if entries.Kind == yaml.AliasNode {
		return exit.Configf("%s: %s is not a plain mapping: add %s by hand", r.path, section, name)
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

// revoke refuses the certificates of an identity that became valid before a time.
func (r *rules) revoke(name string, before time.Time) error {
	root := r.document().Content[0]
	stamp := before.UTC().Format(time.RFC3339)
	section := lookup(root, revokedSection)
	if section == nil && root.Style&yaml.FlowStyle == 0 {
		if err := r.setText(fmt.Sprintf("%s\n%s\n%s:\n", r.text, revokedComment, revokedSection)); err != nil {
			return err
		}
	}
	old := lookup(section, name)
	if old == nil {
		return r.insert(revokedSection, name, &yaml.Node{Kind: yaml.ScalarNode, Value: stamp})
	}
	if old.Kind != yaml.ScalarNode || old.Anchor != "" {
		return exit.Configf("%s, line %d: write the time of %s without an anchor or alias", r.path, old.Line, name)
	}
	lines := r.lines()
	line := []rune(lines[old.Line-1])
	lines[old.Line-1] = string(line[:old.Column-1]) + strings.Replace(string(line[old.Column-1:]), old.Value, stamp, 1)
	return r.setText(strings.Join(lines, ""))
}

// setSecrets replaces the secrets of an identity that has some.
func (r *rules) setSecrets(name string, proofs []secure.Proof) error {
	if old := r.Proofs(name); len(old) == 1 && len(proofs) == 1 {
		err := r.setText(strings.ReplaceAll(string(r.text), old[0].String(), proofs[0].String()))
		if err != nil || slices.Equal(r.Proofs(name), proofs) { // otherwise the hash is spelled differently
			return err
		}
	}
	doc := r.document()
	rule := lookup(lookup(doc.Content[0], "clients"), name)
	if rule == nil || rule.Kind != yaml.MappingNode {
		return exit.Configf("%s: write the entry of %s without an alias, so that its secrets can be replaced", r.path, name)
	}
	setProofs(rule, proofs)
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
