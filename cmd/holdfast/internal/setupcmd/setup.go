// Package setupcmd implements the commands that write a secured cluster's files and install them on a host.
//
// The sources are cluster.yaml, access.yaml and certs/. The directories of the nodes and the clients are derived from
// them on every run, so an interrupted run is completed by the next.
package setupcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

const (
	planFile   = "cluster.yaml"
	accessFile = "access.yaml"
	configFile = "holdfast.yaml"
	envFile    = "holdfast.env"
	caFile     = "ca.pem"
	oldCAFile  = "old-ca.pem" // replaced CAs that are still trusted
	certFile   = "cert.pem"
	keyFile    = "key.pem"
	secretFile = "secret"
)

// Commands returns the commands of this package.
func Commands(env *cli.Env) []*cobra.Command { return []*cobra.Command{newSetup(env), newInstall(env)} }

type request struct {
	plan
	admins, reissue []string
	life            time.Duration
}

func newSetup(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "setup DIR",
		Short: "Write the certificates, configuration and access rules of a cluster",
		Long: `Write a directory for each node and each client of a cluster with mutual TLS:
DIR/nodes/ID and DIR/clients/NAME. Copy each to its host, and run "holdfast
install" on it there. Keep DIR itself off the nodes: it has every private key.

Run the command again to add nodes or clients, or after editing DIR/access.yaml
or DIR/cluster.yaml. It never overwrites a file that you have edited, and
replaces a key only with --reissue.`,
		Example: `  holdfast setup prod --cluster-name prod --clients billing --admins ops \
    --peers n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3
  holdfast setup prod --clients reports`,
		Args: cli.PathArgs("DIR"),
	}
	r := request{life: 365 * 24 * time.Hour}
	t := env.Flags(cmd)
	r.declare(t)
	t.List(&r.admins, "admins", "name,...", "Clients to add that may use every key and administer the cluster")
	t.List(&r.reissue, "reissue", "name,...", "Nodes and clients that get a new key and certificate, or \"all\"; \"ca\" creates a new CA")
	t.Duration(&r.life, "life", "Validity period of new certificates, at least 1d; a new CA is valid ten times as long")
	cmd.RunE = func(_ *cobra.Command, args []string) error { return failed(setUp(env, args[0], r)) }
	return cmd
}

// failed gives an error of the file system its exit code.
func failed(err error) error {
	if errors.As(err, new(*fs.PathError)) || errors.As(err, new(*os.LinkError)) {
		return exit.Errorf(exit.Failed, "%v", err)
	}
	return err
}

// setUp checks all input before it writes anything.
func setUp(env *cli.Env, dir string, r request) error {
	if r.life < 24*time.Hour {
		return exit.Usagef("--life is %v: use 1d or more, with a unit, such as 90d", r.life)
	}
	old, err := loadPlan(filepath.Join(dir, planFile))
	if err != nil {
		return err
	}
	r.clients = append(r.clients, r.admins...)
	p, err := old.with(r.plan)
	if err != nil {
		return err
	}
	rules, err := loadRules(filepath.Join(dir, accessFile), old.name == "")
	if err != nil {
		return err
	}
	store := keyStore(filepath.Join(dir, "certs"))
	if err := store.issue(env, old, p, r); err != nil {
		return err
	}
	for _, name := range p.names() {
		isClient, isAdmin, proof := slices.Contains(p.clients, name), slices.Contains(r.admins, name), ""
		if isClient {
			if proof, err = store.secretProof(name); err != nil {
				return err
			}
		}
		switch {
		case !slices.Contains(old.names(), name) && !rules.lists(name):
			if err := rules.add(name, proof, isAdmin || !isClient); err != nil {
				return err
			}
		case !rules.lists(name):
			env.Warnf("warning: %s is not in %s, so it may do nothing; add it there, or remove it from %s", name, rules.path, planFile)
		case isAdmin && !rules.saved.Administers(name):
			env.Warnf("warning: %s keeps its rules; to make it an administrator, edit %s", name, rules.path)
		}
	}
	if err := rules.save(); err != nil {
		return err
	}
	if err := p.save(filepath.Join(dir, planFile), old); err != nil {
		return err
	}
	return writeBundles(env, dir, p, store, rules.text)
}

// writeBundles brings the directory of each node and client up to date.
func writeBundles(env *cli.Env, dir string, p plan, store keyStore, rules []byte) error {
	summary := "nothing has changed"
	for i, name := range p.names() {
		isNode := i < len(p.nodes)
		files, err := store.read(name, !isNode)
		if err != nil {
			return err
		}
		b := bundle{dir: filepath.Join(dir, "clients", name), uid: -1, gid: -1, dirMode: 0o700, privateMode: 0o600}
		if isNode {
			b.dir = filepath.Join(dir, "nodes", name)
			files[configFile], files[accessFile] = nodeConfig(p, p.nodes[i]), rules
		}
		if files[envFile], err = relocate(environment(p), b.dir); err != nil {
			return err
		}
		changed, _, err := b.update(env, files)
		if err != nil {
			return err
		}
		if len(changed) > 0 {
			summary = `copy each of these directories to its host, and run "holdfast install DIR" there as root`
		}
	}
	return cli.WriteLines(env.Out, []string{fmt.Sprintf("%s (cluster %s)", summary, p.name)})
}
