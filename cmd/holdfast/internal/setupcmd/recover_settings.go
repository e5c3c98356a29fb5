package setupcmd

import (
	"cmp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/yamlfile"
)

// configured returns a setting in a holdfast.yaml, or "".
func configured(config, name string) string { return parseAssignments(config).get(name).value() }

// configuredDir returns the data-dir in a holdfast.yaml.
func configuredDir(config string) string { return configured(config, "data-dir") }

// withRecovery returns a valid cluster.yaml with the settings of a recovery. It keeps the comments.
func withRecovery(text []byte, l recovery.Lineage) ([]byte, error) {
	doc, err := settings.Parse(text)
	if err != nil {
		return nil, err
	}
	root := doc.Content[0]

	key, shared := entry(root, "settings")
	shared = yamlfile.Resolve(shared)
	if shared.Kind != yaml.MappingNode {
		key.LineComment = cmp.Or(key.LineComment, shared.LineComment)
		*shared = yaml.Node{Kind: yaml.MappingNode}
	}
	for _, name := range []string{"data-dir", "join-only"} {
		if findSetting(shared, name) == nil {
			entry(shared, name)
		}
	}
	if dir := findSetting(shared, "data-dir"); yamlfile.IsNull(dir) {
		setScalar(dir, dataDir)
	}

	updateSection(shared, l)
	if perNode := findSetting(root, "node-settings"); perNode != nil {
		for pair := range slices.Chunk(yamlfile.Resolve(perNode).Content, 2) {
			updateSection(yamlfile.Resolve(pair[1]), l)
		}
	}
	return encode(doc)
}

// updateSection changes those settings of a recovery that a section has.
func updateSection(section *yaml.Node, l recovery.Lineage) {
	if dir := findSetting(section, "data-dir"); dir != nil && !yamlfile.IsNull(dir) {
		base, _ := recovery.SplitDir(yamlfile.Resolve(dir).Value)
		setScalar(dir, l.In(base))
	}
	if joinOnly := findSetting(section, "join-only"); joinOnly != nil {
		setScalar(joinOnly, "true")
	}
}

// findSetting returns the value of a key in any spelling that a node accepts, or nil.
func findSetting(mapping *yaml.Node, name string) *yaml.Node {
	for pair := range slices.Chunk(mapping.Content, 2) {
		if settings.SameName(pair[0].Value, name) {
			return pair[1]
		}
	}
	return nil
}

func setScalar(n *yaml.Node, value string) {
	*n = yaml.Node{
		Kind: yaml.ScalarNode, Value: value, Anchor: n.Anchor,
		HeadComment: n.HeadComment, LineComment: n.LineComment, FootComment: n.FootComment,
	}
}
