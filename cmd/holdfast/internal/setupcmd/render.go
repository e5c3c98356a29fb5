package setupcmd

import (
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
)

const (
	configDir = "/etc/holdfast"
	dataDir   = "/var/lib/holdfast"
)

const (
	configHeader = "# Written by \"holdfast setup\". Change settings in its cluster.yaml, so that a new host gets them too.\n"
	httpHint     = "# To serve locks over HTTPS too, set http-addr under \"settings:\" in cluster.yaml.\n"
)

// defaultConfig returns a node's holdfast.yaml without the settings of cluster.yaml. It listens on all interfaces,
// because its host may be the address of a NAT, or a name that resolves to loopback on the machine itself.
func defaultConfig(p plan, n node) string {
	listener := node{host: "0.0.0.0", peerPort: n.peerPort}
	if net.ParseIP(n.host).IsLoopback() || n.host == "localhost" {
		listener = n
	}
	text := fmt.Appendf([]byte(configHeader), "cluster-name: %q\nnode-id: %q\ndata-dir: %s\npeers: %s\naccess-file: %s\n",
		p.name, n.id, dataDir, strings.Join(p.peers, ","), filepath.Join(configDir, accessFile))
	for offset, port := range portNames[:connect.HTTPPort] {
		text = fmt.Appendf(text, "\n%s-addr: %q\n", port, listener.addr(offset))
		if offset != connect.PeerPort {
			text = fmt.Appendf(text, "advertise-%s-addr: %q\n", port, n.addr(offset))
		}
		for _, part := range []string{"cert", "key", "ca"} {
			text = fmt.Appendf(text, "%s-tls-%s: %s/%[2]s.pem\n", port, part, configDir)
		}
	}
	return fmt.Sprintf("%s\n%s# http-addr: %q\nadvertise-http-addr: %q\n",
		text, httpHint, listener.addr(connect.HTTPPort), n.addr(connect.HTTPPort))
}

// relocateConfig points the paths of a node's own files in its holdfast.yaml at dir.
func relocateConfig(text, dir string) string {
	for _, name := range []string{accessFile, caFile, certFile, keyFile} {
		text = strings.ReplaceAll(text, " "+filepath.Join(configDir, name), " "+filepath.Join(dir, name))
	}
	return text
}

// endOfExports keeps the carriage return out of the last name, if an editor saves holdfast.env with CRLF.
const endOfExports = " # end of list"

// optionalExports exports the client's other variables. A shell accepts names that are not set yet, so the operator
// can add them anywhere in the file. It is a line of its own, so that it merges with an edited list of exports.
const optionalExports = "OPTIONAL_FOR_SHELLS= export HOLDFAST_CONNECT_TIMEOUT HOLDFAST_SECRET_FILE # if you add them\n"

// environment returns holdfast.env, with paths for relocate to complete.
func environment(p plan) []byte {
	addrs := func(offset int) string {
		var list []string
		for _, n := range p.nodes {
			list = append(list, n.addr(offset))
		}
		return strings.Join(list, ",")
	}
	text := "# Load this file with \".\" in a shell, EnvironmentFile= in systemd or --env-file in Docker.\n"
	export := "# A shell runs this line. The others accept only assignments, and read it as one.\nFOR_SHELLS= export"
	for _, v := range [][2]string{
		{"CLUSTER_NAME", p.name}, {"ENDPOINTS", addrs(connect.ClientPort)}, {"ADMIN_ENDPOINTS", addrs(connect.AdminPort)},
		{"TLS_CA", caFile}, {"TLS_CERT", certFile}, {"TLS_KEY", keyFile},
	} {
		text += "HOLDFAST_" + v[0] + "=" + quote(v[1]) + "\n"
		export += " HOLDFAST_" + v[0]
	}
	return []byte(text + export + endOfExports + "\n" + optionalExports)
}

var exportCommand = regexp.MustCompile(`(?m)^(?:\w+= +)?export +([^#\n]*)`)

// unexported returns the variables of an environment file that a shell would set, but not pass on to programs.
func unexported(text string) (names []string) {
	exported := map[string]bool{}
	for _, m := range exportCommand.FindAllStringSubmatch(text, -1) {
		for word := range strings.FieldsSeq(m[1]) {
			name, _, _ := strings.Cut(word, "=")
			exported[name] = true
		}
	}
	for _, a := range parseAssignments(text) {
		if a.name != "" && !exported[a.name] && !exportCommand.MatchString(a.text) {
			names = append(names, a.name)
		}
	}
	return names
}

var (
	plainWord    = regexp.MustCompile(`^[\pL\pN_./:,@%+\[\]-]*$`)
	pathVariable = regexp.MustCompile(`(?m)^(HOLDFAST_TLS_\w+=)(?:.*/(?:nodes|clients)/[^/\n]+/)?((?:ca|cert|key)\.pem)['"]?[ \t]*$`)
)

// quote quotes a value only if a shell's assignment needs it, because Docker would keep the quotes.
func quote(value string) string {
	if plainWord.MatchString(value) {
		return value
	}
	return cli.ShellQuote(value)
}

// relocate points the paths that setup has written in an environment file at dir.
func relocate(text []byte, dir string) ([]byte, error) {
	dir, err := filepath.Abs(dir)
	return pathVariable.ReplaceAllFunc(text, func(line []byte) []byte {
		m := pathVariable.FindStringSubmatch(string(line))
		return []byte(m[1] + quote(filepath.Join(dir, m[2])))
	}), err
}
