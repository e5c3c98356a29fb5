package servecmd

import (
	"cmp"
	"context"
	"os"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/memlimit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// The configuration file and the user of the systemd unit.
const (
	ServiceConfig = "/etc/holdfast/holdfast.yaml"
	ServiceUser   = "holdfast"
)

// localSources returns where this machine's node has its settings: in the environment, and in the file that
// HOLDFAST_CONFIG names or else in the service's.
func localSources(env *cli.Env) settings.Sources {
	file := strings.TrimRight(env.Getenv("HOLDFAST_CONFIG"), "\r\n")
	if _, err := os.Stat(ServiceConfig); err == nil {
		file = cmp.Or(file, ServiceConfig)
	}
	return settings.Sources{Environ: env.Environ, File: file}
}

// LocalSettings returns the settings of this machine's node. Unlike LocalNode, it validates them all, and says what is wrong.
// The memory budget is the one with which the node would start, even if no setting gives it.
func LocalSettings(ctx context.Context, env *cli.Env) (cluster.Config, frontend.Config, error) {
	var c serveConfig
	sources := localSources(env)
	err := serveSettings(&c).Load(sources)
	if err == nil {
		err = c.finish()
	}

	switch {
	case err == nil:
		c.file = sources.File
		available, _ := memlimit.Of(os.DirFS("/"))
		c.frontend.MemoryBudget = c.localMemoryBudget(env, c.unitProperties(ctx), available)
	case sources.File == "" && c.node.NodeID == "":
		err = exit.Configf("found no node's settings on this machine: install them as %s, name their file in HOLDFAST_CONFIG, "+
			"or set the node's variables, such as HOLDFAST_NODE_ID", ServiceConfig)
	default:
		err = exit.Configf("the settings of this machine's node: %v", err)
	}
	return c.node, c.frontend, err
}

// LocalNode describes this machine's node, or returns nil.
func LocalNode(env *cli.Env) *cli.Node {
	var c serveConfig
	if serveSettings(&c).Load(localSources(env)) != nil || c.finishAddresses() != nil {
		return nil
	}
	return &cli.Node{
		Cluster: c.node.ClusterName, ClientAddr: c.node.AdvertiseClientAddr, ClientTLS: c.security.client.Given(),
		AdminAddr: dialAddr(c.adminAddr), AdminTLS: c.security.admin, PeerTLS: c.security.peer, DataDir: c.node.DataDir,
	}
}

func (c *serveConfig) loadFile(file string) error {
	if err := serveSettings(c).Load(settings.Sources{File: file}); err != nil {
		return err
	}
	return c.finish()
}

// LoadFile returns the configuration in a node's file.
func LoadFile(file string) (cluster.Config, frontend.Config, error) {
	var c serveConfig
	err := c.loadFile(file)
	return c.node, c.frontend, err
}

// CheckSettings validates a node's configuration file, but not the files that it names.
func CheckSettings(file string) error { return new(serveConfig).loadFile(file) }

// CheckText is CheckSettings for a configuration that is derived from the named file.
func CheckText(file, text string) error {
	doc, err := settings.Parse([]byte(text))
	if err != nil {
		return err
	}
	var c serveConfig
	if err := serveSettings(&c).LoadMapping(file, doc); err != nil {
		return err
	}
	return c.finish()
}

// NewSettings returns a table of the settings of "holdfast serve", for checking names and values.
func NewSettings() *settings.Table { return serveSettings(new(serveConfig)) }
