// Package yamlfile parses the YAML files that users edit, at a cost that is linear in their size.
//
// The YAML library builds a syntax tree in linear time, but its decoder is not safe for a mapping: it compares every
// pair of keys, and reports each pair that is equal. Callers therefore read the tree with [Entries] and [Scalar], and
// never pass a mapping or a sequence to the library's Decode or Unmarshal. No error quotes a value, which may be a
// misplaced secret.
package yamlfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-lock/holdfast/internal/bytesize"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

const (
	// maxDepth is below the library's limit of 10,000, because the indentation of an encoded tree grows with the square
	// of its depth.
	maxDepth = 100

	// nodeBytes is what a value costs in memory besides its text.
	nodeBytes = 16

	// maxTagBytes limits the %TAG directives. The parser compares every pair of them, and copies a directive's prefix
	// into each value that uses it.
	maxTagBytes = 200
)

var tagDirective = regexp.MustCompile(`%TAG[ \t]+!\S*[ \t]+\S+`)

// Parse returns the document in a file, which has one child. The child of an empty file is null.
//
// maxAliased limits the bytes that aliases may add, if each were replaced by a copy of its value. The library has a
// similar limit, but only in its decoder.
func Parse(text []byte, maxAliased int) (*yaml.Node, error) {
	directives := tagDirective.FindAll(text, maxTagBytes)
	if len(bytes.Join(directives, nil)) > maxTagBytes {
		return nil, fmt.Errorf("the %%TAG directives have more than %d bytes; remove them", maxTagBytes)
	}

	var doc yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(text))
	err := dec.Decode(&doc)
	if errors.Is(err, io.EOF) {
		return &yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.ScalarNode, Tag: "!!null"}}}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("invalid YAML: %s", escape.Shorten(strings.TrimPrefix(err.Error(), "yaml: "), 200))
	}

	if err := dec.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, errors.New("the file contains more than one YAML document; keep only one")
	}

	e := expansion{maxAliased: maxAliased, anchored: map[*yaml.Node]int{}}
	if _, err := e.measure(&doc, 0); err != nil {
		return nil, err
	}
	return &doc, nil
}

// expansion measures a tree as if its aliases were copies, without making them.
type expansion struct {
	aliased, maxAliased int
	anchored            map[*yaml.Node]int // the sizes of the anchored values that have ended
}

func (e *expansion) measure(n *yaml.Node, depth int) (size int, err error) {
	if depth > maxDepth {
		return 0, fmt.Errorf("line %d: values are nested more than %d deep; check the brackets and the indentation", n.Line, maxDepth)
	}

	if n.Kind == yaml.AliasNode {
		size, hasEnded := e.anchored[n.Alias]
		if !hasEnded {
			return 0, fmt.Errorf("line %d: the alias is inside the value that it stands for; remove it", n.Line)
		}
		e.aliased += size
		if e.aliased > e.maxAliased {
			return 0, fmt.Errorf("line %d: the aliases up to here stand for more than %s; use fewer aliases, or shorten what they repeat",
				n.Line, bytesize.Format(e.maxAliased))
		}
		return size, nil
	}

	size = nodeBytes + len(n.Value)
	for _, child := range n.Content {
		childSize, err := e.measure(child, depth+1)
		if err != nil {
			return 0, err
		}
		size += childSize
	}
	if n.Anchor != "" {
		e.anchored[n] = size
	}
	return size, nil
}

// Resolve follows an alias.
func Resolve(n *yaml.Node) *yaml.Node { return cmp.Or(n.Alias, n) }

// IsNull reports whether a value is absent, empty or written as null.
func IsNull(n *yaml.Node) bool { return Resolve(n).ShortTag() == "!!null" }

// Scalar decodes a single value, and reports whether n is one of that type. Null is the zero value.
func Scalar[T any](n *yaml.Node) (value T, ok bool) {
	n = Resolve(n)
	ok = n.Kind == yaml.ScalarNode && n.Decode(&value) == nil
	return value, ok
}

// Text is Scalar[string] without its allocations.
func Text(n *yaml.Node) (text string, ok bool) {
	n = Resolve(n)
	if n.Kind == yaml.ScalarNode && n.Tag == "!!str" {
		return n.Value, true
	}
	return Scalar[string](n)
}

// CheckQuotes returns an error if a value begins with a typographic quotation mark, outside of plain ones. A word
// processor puts those in place of plain ones, and YAML takes them for a part of the value.
func CheckQuotes(n *yaml.Node) error {
	n = Resolve(n)
	if n.Kind == yaml.ScalarNode && n.Style == 0 && strings.IndexAny(n.Value, "“”‘’„") == 0 {
		return errors.New("the text is in typographic quotes; use plain ones, or put plain ones around it if these belong to it")
	}
	return nil
}

// Name returns a key in a form that fits into a message.
func Name(key string) string { return escape.Text(escape.Shorten(key, 100)) }

// An Entry is a key of a mapping with its value.
type Entry struct {
	Key   string
	Line  int // of the key
	Value *yaml.Node
}

// Entries returns the entries of a mapping in a document from Parse, followed by those that it gets from its merge
// key ("<<"). Null has no entries. As in the library, an entry whose key is null is skipped.
func Entries(n *yaml.Node) ([]Entry, error) {
	if IsNull(n) {
		return nil, nil
	}
	return appendEntries(nil, n, map[string]bool{})
}

// appendEntries appends the entries whose keys are not taken yet, so that the first mapping with a key overrides those
// that are merged after it.
func appendEntries(entries []Entry, n *yaml.Node, taken map[string]bool) ([]Entry, error) {
	mapping := Resolve(n)
	if mapping.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("line %d: expected \"name: value\" entries", n.Line)
	}

	var merged []*yaml.Node
	lines := map[string]int{}
	for pair := range slices.Chunk(mapping.Content, 2) {
		key := pair[0]
		value := pair[1]
		if IsNull(key) {
			continue
		}

		name, ok := Text(key)
		if !ok {
			return nil, fmt.Errorf("line %d: expected a name before the colon; quote one that begins with [ or {", key.Line)
		}
		if err := CheckQuotes(key); err != nil {
			return nil, fmt.Errorf("line %d: %w", key.Line, err)
		}
		if first, isRepeated := lines[name]; isRepeated {
			return nil, fmt.Errorf("line %d: %s is already defined at line %d; keep only one", key.Line, Name(name), first)
		}
		lines[name] = key.Line

		isMerge := key.Tag == "!!merge"
		switch {
		case isMerge && value.Kind == yaml.SequenceNode:
			merged = value.Content
		case isMerge:
			merged = []*yaml.Node{value}
		case !taken[name]:
			taken[name] = true
			entries = append(entries, Entry{Key: name, Line: key.Line, Value: value})
		}
	}

	for _, source := range merged {
		var err error
		entries, err = appendEntries(entries, source, taken)
		if err != nil {
			return nil, err
		}
	}
	return entries, nil
}
