package setupcmd

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/monitor/holds"
	"github.com/holdfast-lock/holdfast/internal/yamlfile"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// nodeSettings are the sections of cluster.yaml that hold settings of "holdfast serve".
type nodeSettings struct {
	shared, perNode yaml.Node
}

// nodeConfigs returns the valid holdfast.yaml of each node, by ID. path names cluster.yaml in errors.
func (p *plan) nodeConfigs(env *cli.Env, path string) (map[string]string, error) {
	shared, err := parseSettings(env, path, &p.settings.shared)
	if err != nil {
		return nil, err
	}
	if name := hostSpecific(shared); name != "" && len(p.nodes) > 1 {
		return nil, exit.Configf("%s: %s names one host, so it cannot apply to all nodes: move it to node-settings", path, name)
	}
	sections, err := yamlfile.Entries(&p.settings.perNode)
	if err != nil {
		return nil, exit.Configf("%s, %v; node-settings must list each node once, as in \"n1: {log-level: debug}\"", path, err)
	}
	perNode := make(map[string]yaml.Node)
	for _, section := range sections {
		if _, found := p.node(section.Key); !found {
			return nil, exit.Configf("%s: node-settings has %q, which is not in peers: correct the ID or delete the entry", path, section.Key)
		}
		perNode[section.Key] = *section.Value
	}
	configs := make(map[string]string)
	for _, n := range p.nodes {
		section := perNode[n.id]
		own, err := parseSettings(env, path, &section)
		if err != nil {
			return nil, err
		}
		chosen := slices.Clone(shared)
		for _, a := range own {
			chosen.set(a)
		}
		config := parseAssignments(defaultConfig(*p, n))
		for _, a := range n.completeAddresses(chosen) {
			config.set(a)
		}
		configs[n.id] = config.String()
		if err := servecmd.CheckText(path, configs[n.id]); err != nil {
			return nil, exit.Configf("%s: the settings of %s: %v", path, n.id, err)
		}
	}
	return configs, nil
}

// parseSettings checks the names and values in a section.
func parseSettings(env *cli.Env, path string, section *yaml.Node) (list assignments, err error) {
	if err := servecmd.NewSettings().LoadMapping(path, section); err != nil {
		return nil, exit.Configf("%v", err)
	}
	for pair := range slices.Chunk(yamlfile.Resolve(section).Content, 2) {
		name := pair[0].Value
		value := yamlfile.Resolve(pair[1])
		for _, derived := range []string{"cluster-name", "node-id", "peers"} {
			if settings.SameName(name, derived) {
				return nil, exit.Configf("%s in %s, line %d: it follows from cluster-name and peers at the top of the file; change those", name, path, pair[0].Line)
			}
		}
		if value.Tag == "!!null" {
			continue
		}
		text, err := flagText(name, value)
		if err != nil {
			// Release 0.6 accepted any list, and a refusal would also block a revocation or a renewal.
			env.Warnf("warning: %s in %s, line %d, is read as an empty list: %v", name, path, pair[0].Line, err)
		}
		list = append(list, yamlAssignment(name, text))
	}
	return list, nil
}

// flagText returns a setting's value as its flag takes it. A sequence or mapping becomes a list with commas.
// If a node would refuse the entries of that list, the text is empty.
func flagText(name string, value *yaml.Node) (string, error) {
	if value.Kind == yaml.ScalarNode {
		return value.Value, nil
	}
	var entries []string
	table := settings.New()
	table.List(&entries, "list", "", "")
	mapping := &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{{Value: "list"}, value}}
	_ = table.LoadMapping("", mapping) // the same parser has accepted the value
	if settings.SameName(name, "metrics-prefixes") {
		if _, err := holds.ParsePrefixes(entries); err != nil {
			return "", err
		}
	}
	return strings.Join(entries, ","), nil
}

// isNodeSetting reports whether holdfast.yaml may have a key.
func isNodeSetting(name string) bool {
	return slices.ContainsFunc(servecmd.NewSettings().Rows(), func(s *settings.Setting) bool { return !s.NoFile && settings.SameName(s.Name, name) })
}

func yamlAssignment(name, value string) assignment {
	return assignment{name: name, text: fmt.Sprintf("%s: %q\n", name, value)}
}

var portNames = []string{connect.ClientPort: "client", connect.PeerPort: "peer", connect.AdminPort: "admin", connect.HTTPPort: "http"}

// hostSpecific returns the name of a setting whose address only one host can have, or "".
func hostSpecific(list assignments) string {
	for _, port := range portNames {
		if advertised := list.get("advertise-" + port + "-addr"); advertised.value() != "" {
			return advertised.name
		}
		listen := list.get(port + "-addr")
		addr, _ := tcp.NormalizeEndpoint(listen.value(), tcp.DefaultClientPort)
		host, _, _ := net.SplitHostPort(addr)
		if net.ParseIP(host).IsGlobalUnicast() {
			return listen.name
		}
	}
	return ""
}

// completeAddresses gives a listen address without a port the node's own, and advertises the port that is chosen.
func (n node) completeAddresses(list assignments) assignments {
	for offset, port := range portNames {
		listen := port + "-addr"
		advertise := "advertise-" + port + "-addr"
		ownPort, _ := strconv.Atoi(n.port(offset))
		addr, err := tcp.NormalizeEndpoint(list.get(listen).value(), ownPort)
		if err != nil {
			continue // it is not set, or the check of the whole file reports it
		}
		list.set(yamlAssignment(listen, addr))
		// The other ports are dialed as peers lists them, so another number there implies a NAT.
		if offset == connect.HTTPPort && list.index(advertise) < 0 {
			_, number, _ := net.SplitHostPort(addr)
			list.set(yamlAssignment(advertise, net.JoinHostPort(n.host, number)))
		}
	}
	return list
}
