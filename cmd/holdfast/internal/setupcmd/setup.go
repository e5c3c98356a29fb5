// Package setupcmd implements the commands that write a secured cluster's files and install them on a host.
//
// The sources are cluster.yaml, access.yaml and certs/. The directories of the nodes and the clients, and the script
// cluster.sh that installs them, are derived from them on every run, so an interrupted run is completed by the next.
package setupcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/certcmd"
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
func Commands(env *cli.Env) []*cobra.Command {
	return []*cobra.Command{newSetup(env), newInstall(env), newRecoverHosts(env), newExamineHost(env)}
}

const defaultLife = 365 * 24 * time.Hour

type request struct {
	plan
	admins, reissue, revoke []string
	life                    time.Duration
}

func newSetup(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "setup DIR",
		Short: "Write the certificates, configuration and access rules of a cluster",
		Long: `Write a directory for each node and each client of a cluster with mutual TLS:
DIR/nodes/ID and DIR/clients/NAME. Copy each to its host, and run "holdfast
install" on it there. The script DIR/cluster.sh does that over ssh; run it with
--help. Keep DIR itself off the nodes: it has every private key.

Run the command again to add nodes or clients, or after editing DIR/access.yaml
or DIR/cluster.yaml, which also holds the nodes' settings. Edits of the other
files are kept; if one conflicts with a change, the exit code is 78.

--reissue renews certificates, and leaves the old ones and all secrets valid. If
a client's directory has leaked, use --revoke.`,
		Example: `  holdfast setup prod --cluster-name prod --clients billing --admins ops \
    --peers n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3
  holdfast setup prod --clients reports
  holdfast setup prod --revoke billing`,
		Args: cli.PathArgs("DIR"),
	}
	r := request{life: defaultLife}
	t := env.Flags(cmd)
	r.declare(t)
	t.List(&r.admins, "admins", "name,...", "Clients to add that may use every key and administer the cluster")
	t.List(&r.reissue, "reissue", "name,...", "Nodes and clients that get a new key and certificate, or \"all\"; \"ca\" creates a new CA")
	t.List(&r.revoke, "revoke", "name,...", "Clients that get a new key, certificate and secret, and whose earlier ones stop working; or \"all\"")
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
		return exit.Usagef("--life is %v: use 1d to 25 years, with a unit, such as 90d", r.life)
	}
	if r.life > certcmd.MaxLife {
		env.Warnf("warning: --life is too long, so the maximum of 25 years is used")
		r.life = certcmd.MaxLife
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
	configs, err := p.nodeConfigs(env, filepath.Join(dir, planFile))
	if err != nil {
		return err
	}
	rules, err := loadRules(filepath.Join(dir, accessFile), old.name == "")
	if err != nil {
		return err
	}
	store := keyStore(filepath.Join(dir, "certs"))
	creds := &credentials{dir: dir, store: store, rules: rules, secrets: map[string]string{}}
	if err := creds.update(old, p, r); err != nil {
		return err
	}
	todo, err := store.prepare(env, old, p, r, creds)
	if err != nil {
		return err
	}

	if err := creds.save(); err != nil {
		return err
	}
	if err := store.issue(env, todo, r.life); err != nil {
		return err
	}
	if err := p.save(filepath.Join(dir, planFile), old); err != nil {
		return err
	}
	for _, note := range creds.notes {
		env.Warnf("%s", note)
	}
	return writeBundles(env, dir, p, store, configs, rules.text)
}

// writeBundles brings the directory of each node and client up to date, and then the script.
func writeBundles(env *cli.Env, dir string, p plan, store keyStore, configs map[string]string, rules []byte) error {
	anyChanged := false
	var incomplete []string
	for i, name := range p.names() {
		isNode := i < len(p.nodes)
		files, err := store.read(name, !isNode)
		if err != nil {
			return err
		}
		b := bundle{dir: filepath.Join(dir, "clients", name), uid: -1, gid: -1, dirMode: 0o700, privateMode: 0o600}
		if isNode {
			b.dir = filepath.Join(dir, "nodes", name)
			files[configFile] = []byte(configs[name])
			files[accessFile] = rules
		}
		if files[envFile], err = relocate(environment(p), b.dir); err != nil {
			return err
		}
		changed, pending, err := b.update(env, files)
		if err != nil {
			return err
		}
		if pending {
			incomplete = append(incomplete, b.dir)
		}
		if len(changed) > 0 {
			anyChanged = true
		}
	}

	// The script comes last: once it has the checksum of the current sources, it assumes current directories.
	summary := "nothing has changed"
	if updateScript(env, dir, p) {
		summary = "nothing else has changed"
		// Not on stdout, where each line that starts with "wrote" names a directory to install.
		env.Warnf("wrote %s, which can install the directories over ssh", filepath.Join(dir, scriptFile))
	}
	if anyChanged {
		summary = fmt.Sprintf(`install these directories with "%s push", and start new nodes with "%[1]s start"; `+
			`or copy each to its host, and run "holdfast install DIR" there as root`, quote(currentScript(dir)))
	}
	if len(incomplete) > 0 {
		return exit.Configf("not up to date: %s; resolve the warnings above, and run \"holdfast setup\" again without flags", strings.Join(incomplete, ", "))
	}
	return cli.WriteLines(env.Out, []string{fmt.Sprintf("%s (cluster %s)", summary, p.name)})
}
