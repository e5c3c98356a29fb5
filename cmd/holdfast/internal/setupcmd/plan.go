package setupcmd

import (
	"cmp"
	"errors"
	"io/fs"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/redact"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

const planHeader = `# The input of "holdfast setup". Run it again after an edit.
# It may have settings of "holdfast serve", for all nodes and for single ones:
#
# settings:
#   http-addr: 0.0.0.0
# node-settings:
#   n1:
#     log-level: debug

`

// plan is the content of cluster.yaml, or what the flags add to it.
type plan struct {
	name                  string
	peers, hosts, clients []string
	nodes                 []node // peers, parsed
	settings              nodeSettings
}

type node struct {
	id, host string
	peerPort int
}

// port returns the number of a port such as connect.AdminPort.
func (n node) port(offset int) string { return strconv.Itoa(n.peerPort - connect.PeerPort + offset) }
func (n node) addr(offset int) string { return net.JoinHostPort(n.host, n.port(offset)) }

func (p *plan) declare(t *settings.Table) {
	t.String(&p.name, "cluster-name", "name", "Name of the cluster; required on the first run")
	t.List(&p.peers, "peers", "id=host,...", "Nodes to add or move. With id=host:port, that is the peer port, the client port is one lower and the admin port one higher")
	t.List(&p.hosts, "hosts", "host,...", "Extra DNS names and IP addresses for every node certificate, such as a load balancer's")
	t.List(&p.clients, "clients", "name,...", "Clients to add; each may use the keys that start with its name and a slash")
}

// names returns the identities of the nodes, and then of the clients.
func (p *plan) names() (names []string) {
	for _, n := range p.nodes {
		names = append(names, n.id)
	}
	return append(names, p.clients...)
}

func (p *plan) node(id string) (n node, found bool) {
	i := slices.IndexFunc(p.nodes, func(n node) bool { return n.id == id })
	if i < 0 {
		return n, false
	}
	return p.nodes[i], true
}

// loadPlan returns an empty plan if the file does not exist.
func loadPlan(path string) (p plan, err error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	t := settings.NewLocal()
	p.declare(t)
	t.Section(&p.settings.shared, "settings")
	t.Section(&p.settings.perNode, "node-settings")
	if err := t.Load(settings.Sources{File: path}); err != nil {
		if bad, ok := errors.AsType[*settings.Error](err); ok && !t.Has(bad.Setting) && isNodeSetting(bad.Setting) {
			bad.Fix = `indent it under "settings:"`
		}
		return p, exit.Configf("%s", strings.Replace(err.Error(), "--config ", "", 1))
	}
	if p, err = (&plan{settings: p.settings}).with(p); err != nil {
		return p, exit.Configf("%s: %v", path, err)
	}
	return p, nil
}

// with returns a valid plan that has the nodes, hosts and clients of both.
func (p *plan) with(more plan) (plan, error) {
	sum := plan{name: cmp.Or(p.name, more.name), nodes: slices.Clone(p.nodes), hosts: union(p.hosts, more.hosts), clients: union(p.clients, more.clients)}
	sum.settings = p.settings
	if more.name != "" && more.name != sum.name {
		return sum, exit.Usagef("the directory belongs to cluster %q: use another one for %q", p.name, more.name)
	}
	listed := map[string]bool{}
	for i, item := range more.peers {
		peer, err := servecmd.ParsePeer(item)
		if err != nil {
			return sum, exit.Usagef("--peers: %v", redact.AddressError(err, redact.NoPassword, more.peers[i:]...))
		}
		host, port, _ := net.SplitHostPort(peer.Addr)
		n := node{id: peer.ID, host: host}
		n.peerPort, _ = strconv.Atoi(port)
		if i := slices.IndexFunc(p.nodes, func(o node) bool { return o.id == n.id }); i >= 0 && !listed[n.id] {
			sum.nodes[i] = n
		} else {
			sum.nodes = append(sum.nodes, n)
		}
		listed[n.id] = true
	}
	for _, n := range sum.nodes {
		sum.peers = append(sum.peers, n.id+"="+n.addr(connect.PeerPort))
	}
	return sum, sum.check()
}

func union(a, b []string) (all []string) {
	listed := map[string]bool{}
	for _, item := range slices.Concat(a, b) {
		if !listed[item] {
			listed[item] = true
			all = append(all, item)
		}
	}
	return all
}

var (
	// The length is checked separately: a counted repeat of these classes compiles to megabytes at every start.
	validName = regexp.MustCompile(`^[\pL\pN][\pL\pN._@-]*$`)
	validHost = regexp.MustCompile(`^(\*\.)?[\w.-]+$`)
)

func (p *plan) check() error {
	if p.name == "" || len(p.nodes) == 0 {
		return exit.Usagef("a cluster needs a name and nodes, for example --cluster-name prod --peers n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3")
	}
	taken := map[string]bool{}
	for _, name := range p.names() {
		folded := strings.ToLower(name) // as some file systems do
		switch {
		case !validName.MatchString(name) || utf8.RuneCountInString(name) > 63:
			return exit.Usagef("invalid name %q: use up to 63 letters, digits and ._@-, and commas between names", name)
		case folded == "ca" || folded == "all" || strings.HasSuffix(folded, "-key"):
			return exit.Usagef("the name %q is reserved: use one other than ca and all that does not end in -key", name)
		case taken[folded]:
			return exit.Usagef("the name %q is used twice: give each node and client its own", name)
		}
		taken[folded] = true
	}
	for _, host := range p.hosts {
		if net.ParseIP(host) == nil && !validHost.MatchString(host) {
			return exit.Usagef("--hosts: %q is not a DNS name or an IP address; list them with commas and without ports", host)
		}
	}
	cfg := cluster.DefaultConfig()
	portOwners := map[string]string{} // by address
	for _, n := range p.nodes {
		if n.host == "" || net.ParseIP(n.host).IsUnspecified() || n.peerPort < 2 || n.peerPort > 65533 {
			return exit.Usagef("--peers: %s needs a host that others can reach, and a port from 2 to 65533", n.id)
		}
		for offset := range portNames {
			if other, taken := portOwners[n.addr(offset)]; taken {
				return exit.Usagef("--peers: %s and %s would share ports on %s; use different hosts, or ports at least 4 apart", other, n.id, n.host)
			}
			portOwners[n.addr(offset)] = n.id
		}
		cfg.Peers = append(cfg.Peers, cluster.Peer{ID: n.id, Addr: n.addr(connect.PeerPort)})
	}
	n := p.nodes[0]
	cfg.ClusterName = p.name
	cfg.NodeID = n.id
	cfg.DataDir = dataDir
	cfg.PeerAddr = n.addr(connect.PeerPort)
	cfg.AdvertiseClientAddr = n.addr(connect.ClientPort)
	cfg.AdvertiseAdminAddr = n.addr(connect.AdminPort)
	if err := cfg.Validate(); err != nil {
		return exit.Usagef("%v", err)
	}
	return nil
}

// save writes the lists that differ from those of old, and keeps the file's comments.
func (p *plan) save(path string, old plan) error {
	text, err := textfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		text = []byte(planHeader + "cluster-name: " + strconv.Quote(p.name))
		err = nil
	}
	if err != nil {
		return err
	}
	doc, err := settings.Parse(text)
	if err != nil {
		return err
	}
	changed := false
	set := func(key string, was, now []string) {
		if !slices.Equal(was, now) {
			setList(doc.Content[0], key, now)
			changed = true
		}
	}
	set("peers", old.peers, p.peers)
	set("hosts", old.hosts, p.hosts)
	set("clients", old.clients, p.clients)
	if !changed {
		return nil
	}
	if text, err = encode(doc); err != nil {
		return err
	}
	return writeFile(path, text, 0o600, -1, -1)
}
