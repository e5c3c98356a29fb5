package secure

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-lock/holdfast/internal/yamlfile"
)

// maxAliasedRules lets thousands of clients share a list of a hundred prefixes. Each client has its own copy in memory.
const maxAliasedRules = 32 << 20

// accessDoc is the YAML schema of the rules file. Keys are matched by prefix; "*" on its own matches
// every key.
type accessDoc struct {
	Clients      map[string]clientDoc // nil if the file has no such mapping
	DefaultQuota quotaDoc
	Revoked      []yamlfile.Entry
}

type clientDoc struct {
	Secrets, Acquire, Query, Break []string
	Admin                          bool
	Quota                          quotaDoc
}

// decodeAccess checks the structure of a rules file, and stops at the first error. Errors do not quote a value, which may
// be a misplaced secret.
func decodeAccess(text []byte) (doc accessDoc, err error) {
	tree, err := yamlfile.Parse(text, maxAliasedRules)
	if err != nil {
		return doc, err
	}
	fields, err := yamlfile.Entries(tree.Content[0])
	if err != nil {
		return doc, err
	}

	for _, field := range fields {
		switch field.Key {
		case "clients":
			doc.Clients, err = decodeClients(field.Value)
		case "default-quota":
			doc.DefaultQuota, err = decodeQuota(field.Value)
		case "revoked-certificates":
			doc.Revoked, err = yamlfile.Entries(field.Value)
		default:
			err = unknownField(field)
		}
		if err != nil {
			return doc, err
		}
	}
	return doc, nil
}

func decodeClients(n *yaml.Node) (map[string]clientDoc, error) {
	entries, err := yamlfile.Entries(n)
	if err != nil || yamlfile.IsNull(n) {
		return nil, err
	}

	clients := make(map[string]clientDoc, len(entries))
	for _, entry := range entries {
		clients[entry.Key], err = decodeClient(entry.Value)
		if err != nil {
			return nil, err
		}
	}
	return clients, nil
}

func decodeClient(n *yaml.Node) (c clientDoc, err error) {
	fields, err := yamlfile.Entries(n)
	if err != nil {
		return c, err
	}

	for _, field := range fields {
		switch field.Key {
		case "secrets":
			c.Secrets, err = decodeList(field.Value)
		case "acquire":
			c.Acquire, err = decodeList(field.Value)
		case "query":
			c.Query, err = decodeList(field.Value)
		case "break":
			c.Break, err = decodeList(field.Value)
		case "admin":
			c.Admin, err = decodeBool(field.Value)
		case "quota":
			c.Quota, err = decodeQuota(field.Value)
		default:
			err = unknownField(field)
		}
		if err != nil {
			return c, err
		}
	}
	return c, nil
}

func decodeQuota(n *yaml.Node) (q quotaDoc, err error) {
	fields, err := yamlfile.Entries(n)
	if err != nil {
		return q, err
	}

	for _, field := range fields {
		switch field.Key {
		case "grants":
			q.Grants = field.Value
		case "bytes":
			q.Bytes = field.Value
		case "waiters":
			q.Waiters = field.Value
		case "lease":
			q.Lease = field.Value
		case "sessions":
			q.Sessions = field.Value
		default:
			return q, unknownField(field)
		}
	}
	return q, nil
}

func unknownField(field yamlfile.Entry) error {
	return fmt.Errorf("line %d: field %s not found", field.Line, yamlfile.Name(field.Key))
}

func decodeBool(n *yaml.Node) (bool, error) {
	value, ok := yamlfile.Scalar[bool](n)
	if !ok {
		return false, fmt.Errorf("line %d: expected true or false", n.Line)
	}
	return value, nil
}

// decodeList reads a sequence of strings, or a single string in place of a sequence of one. It skips null items.
func decodeList(n *yaml.Node) ([]string, error) {
	n = yamlfile.Resolve(n)
	items := n.Content
	if n.Kind != yaml.SequenceNode {
		items = []*yaml.Node{n}
	}

	list := make([]string, 0, len(items))
	for _, item := range items {
		if yamlfile.IsNull(item) {
			continue
		}

		text, ok := yamlfile.Text(item)
		if !ok {
			return nil, fmt.Errorf("line %d: expected a string or a list of strings, such as [\"a/\", \"b/\"]", item.Line)
		}
		if err := yamlfile.CheckQuotes(item); err != nil {
			return nil, fmt.Errorf("line %d: %w", item.Line, err)
		}
		list = append(list, text)
	}

	if n.Kind == yaml.ScalarNode && !yamlfile.IsNull(n) {
		return list, checkSingleValue(n)
	}
	return list, nil
}

// checkSingleValue rejects a value in place of a list that may have been meant as something else.
func checkSingleValue(n *yaml.Node) error {
	_, isBool := yamlfile.Scalar[bool](n)
	unquoted := n.Style == 0
	switch {
	case unquoted && isBool:
		return fmt.Errorf("line %d: expected a string or a list, not a boolean; use \"*\" for every key, or [] for none", n.Line)
	case strings.ContainsAny(n.Value, ", \t\n"):
		return fmt.Errorf("line %d: a value with a comma or white space could be one item or several; write a list, such as [\"a/\", \"b/\"]", n.Line)
	}
	return nil
}
