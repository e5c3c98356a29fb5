package setupcmd

import (
	"bytes"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// entry returns a mapping's key and value, which it adds if they are missing.
func entry(mapping *yaml.Node, name string) (key, value *yaml.Node) {
	for pair := range slices.Chunk(mapping.Content, 2) {
		if strings.EqualFold(pair[0].Value, name) {
			return pair[0], pair[1]
		}
	}
	key = &yaml.Node{Kind: yaml.ScalarNode, Value: name}
	value = new(yaml.Node)
	mapping.Content = append(mapping.Content, key, value)
	return key, value
}

// lookup returns the value of exactly this key, or nil. mapping may be nil.
func lookup(mapping *yaml.Node, name string) *yaml.Node {
	if mapping == nil {
		return nil
	}
	for pair := range slices.Chunk(mapping.Content, 2) {
		if pair[0].Value == name {
			return pair[1]
		}
	}
	return nil
}

// setList sets a key to a sequence. Items that were there keep their comments, by position.
func setList(mapping *yaml.Node, name string, items []string) {
	key, list := entry(mapping, name)
	if list.Kind != yaml.SequenceNode {
		key.HeadComment = strings.Join(append(comments(&yaml.Node{HeadComment: key.HeadComment}), comments(list)...), "\n")
		*list = yaml.Node{Kind: yaml.SequenceNode}
	}
	for i, item := range items {
		if i == len(list.Content) {
			list.Content = append(list.Content, new(yaml.Node))
		}
		if n := list.Content[i]; n.Value != item {
			*n = yaml.Node{HeadComment: strings.Join(comments(n), "\n")}
			n.SetString(item)
		}
	}
}

// comments returns all comments in and under n.
func comments(n *yaml.Node) []string {
	all := []string{n.HeadComment, n.LineComment}
	for _, child := range n.Content {
		all = append(all, comments(child)...)
	}
	return slices.DeleteFunc(append(all, n.FootComment), func(c string) bool { return c == "" })
}

func encode(doc *yaml.Node) ([]byte, error) {
	var text bytes.Buffer
	enc := yaml.NewEncoder(&text)
	enc.SetIndent(2)
	err := enc.Encode(doc)
	return text.Bytes(), err
}
