package setupcmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// packagedExample is what the package copies to /etc/holdfast when it is first installed.
const packagedExample = "/usr/share/holdfast/holdfast.yaml"

func newInstall(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "install DIR",
		Short: "Install a node's or client's directory from \"holdfast setup\"",
		Long: `Copy a directory that "holdfast setup" has written to its place on this host, so
that only its user can read the key. A node's configuration is checked first, as
by "holdfast serve --check-config", so a broken one replaces none that works.

Edits that were made on this host are kept, and merged with the new settings. If
that is not possible, the new version is saved as FILE.setup-new, and the exit
code is 78 until you have resolved the conflict.

A directory that would undo a revocation, the replacement of a CA or "cluster.sh
recover", as one from an older copy of the setup directory does, is refused with
exit code 78. A node keeps join-only unless the directory sets it to false.`,
		Example: `  holdfast install n1
  holdfast install billing --user app`,
		Args: cli.PathArgs("DIR"),
	}
	var to, owner string
	var allowRevoked bool
	t := env.Flags(cmd)
	t.String(&to, "to", "dir", "Destination; defaults to /etc/holdfast for a node and /etc/holdfast/clients/NAME for a client")
	t.String(&owner, "user", "name", "Name or ID of the user that reads the files; defaults to holdfast for a node, and to the present owner or you for a client")
	t.Bool(&allowRevoked, "allow-revoked", "Install the directory even if that undoes a revocation, or brings a replaced CA back")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := install(cmd.Context(), env, args[0], to, owner, allowRevoked)
		if errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%w; run the command as root, or set --to and --user", err)
		}
		return failed(err)
	}
	return cmd
}

// source is a directory that setup has written.
type source struct {
	files    map[string][]byte
	isNode   bool
	cert     *x509.Certificate
	identity string
	cluster  string
}

var clusterVariable = regexp.MustCompile(`(?m)^HOLDFAST_CLUSTER_NAME=['"]?([^'"\s]+)`)

func readSource(dir string) (s source, err error) {
	s = source{files: map[string][]byte{}, isNode: !missing(filepath.Join(dir, configFile))}
	names := []string{envFile, caFile, certFile, keyFile, secretFile}
	if s.isNode {
		names = []string{envFile, caFile, certFile, keyFile, configFile, accessFile}
	}
	for _, name := range names {
		if s.files[name], err = textfile.Read(filepath.Join(dir, name)); err != nil {
			return s, exit.Configf("%v; give a whole directory from nodes/ or clients/ of \"holdfast setup\"", err)
		}
	}
	pair, err := tls.X509KeyPair(s.files[certFile], s.files[keyFile])
	if err != nil {
		return s, exit.Configf("%s: %v; copy the directory again", dir, err)
	}
	s.cert = pair.Leaf
	s.identity = pair.Leaf.Subject.CommonName
	if m := clusterVariable.FindSubmatch(s.files[envFile]); m != nil {
		s.cluster = string(m[1])
	}
	return s, nil
}

// check finds a broken file before it replaces one that works.
func (s source) check(env *cli.Env, dir string) error {
	for name, text := range s.files {
		path := filepath.Join(dir, name)
		if len(bytes.TrimSpace(text)) == 0 {
			return exit.Configf("%s is empty; copy the directory again", path)
		}
		if !missing(path + pendingSuffix) {
			env.Warnf("warning: %s%s has not been merged, and is not installed", path, pendingSuffix)
		}
	}
	if !s.isNode {
		return nil
	}
	_, err := loadRules(filepath.Join(dir, accessFile), false)
	return cmp.Or(err, servecmd.CheckSettings(filepath.Join(dir, configFile)))
}

// checkReplaces catches a copy to the wrong host, and a second setup with the same names but another CA.
func (s source) checkReplaces(old source) error {
	if old.identity != s.identity || old.cluster != s.cluster {
		return fmt.Errorf("holds %s of cluster %s, not %s of %s", old.identity, old.cluster, s.identity, s.cluster)
	}
	if unknownIssuer(s.cert, old.files[caFile]) {
		return errors.New("holds a CA that did not issue this certificate (if the CA has been replaced, use the current " +
			"copy of the setup directory; if you are replacing it, first copy ca.pem to every host)")
	}
	return nil
}

func install(ctx context.Context, env *cli.Env, from, to, owner string, allowRevoked bool) error {
	s, err := readSource(from)
	if err != nil {
		return err
	}
	if err := s.check(env, from); err != nil {
		return err
	}
	if s.isNode {
		to = cmp.Or(to, configDir)
		owner = cmp.Or(owner, servecmd.ServiceUser)
	}
	if to, err = filepath.Abs(cmp.Or(to, filepath.Join(configDir, "clients", filepath.Base(s.identity)))); err != nil {
		return err
	}
	old, err := readSource(to)
	isUpdate := err == nil
	if isUpdate {
		if err := s.checkReplaces(old); err != nil {
			return exit.Configf("%s %v: check the directory and the host, set --to, or move those files away", to, err)
		}
	}
	b, err := destination(env, to, owner, s.isNode)
	if err != nil {
		return err
	}
	// The checks for a wrong host and for an outdated directory take an unreadable file for a missing one.
	if err := b.checkReadable(s.files); err != nil {
		return err
	}
	if s.files[envFile], err = relocate(s.files[envFile], to); err != nil {
		return err
	}
	if s.isNode {
		config := relocateConfig(string(s.files[configFile]), to)
		s.files[configFile] = []byte(keepJoinOnly(b.assignments(configFile), config))
	}
	if err := s.checkOutdated(env, b, allowRevoked); err != nil {
		return err
	}
	if s.isNode {
		if err := checkOutcome(ctx, env, b, s.files, owner); err != nil {
			return err
		}
	}
	// Root rarely runs the jobs itself, and nothing else shows that their user cannot read the key.
	guessesOwner := owner == "" && os.Geteuid() == 0 && missing(filepath.Join(to, keyFile))
	changed, pending, err := b.update(env, s.files)
	if err != nil {
		return err
	}
	if guessesOwner {
		env.Warnf("warning: the key of %s on this host belongs to %s; if its jobs run as another user, install or push it again with --user NAME",
			s.identity, cmp.Or(env.Getenv("SUDO_USER"), "root"))
	}
	if pending {
		return exit.Configf("%s is only partly installed: resolve the warnings above, and run the command again", s.identity)
	}
	next := "load its environment with: . " + quote(filepath.Join(to, envFile))
	if s.isNode {
		// Only now can the kernel tell whether the user may read the installed files.
		if _, err := servecmd.CheckFile(ctx, filepath.Join(to, configFile), owner, nil); err != nil {
			return exit.Configf("installed %s, but it cannot start: %v", s.identity, err)
		}
		next = nextStep(to, isUpdate, slices.Contains(changed, configFile))
	}
	return cli.WriteLines(env.Out, []string{fmt.Sprintf("installed %s (cluster %s); %s", s.identity, s.cluster, next)})
}

func nextStep(dir string, isUpdate, newConfig bool) string {
	reloads := "a running node reloads its certificates and access rules; check that with: " +
		"holdfast status --wait 30s --expect-access " + quote(filepath.Join(dir, accessFile))
	switch {
	case isUpdate && newConfig:
		return "the configuration applies from the node's next start, but " + reloads
	case isUpdate:
		return reloads
	case dir != configDir:
		return "start it with: holdfast serve --config " + quote(filepath.Join(dir, configFile))
	}
	return "start it with: systemctl enable --now holdfast"
}

// destination returns a bundle whose private files belong to the user.
func destination(env *cli.Env, dir, name string, isNode bool) (bundle, error) {
	b := bundle{dir: dir, installedIn: dir, uid: -1, gid: -1, dirMode: 0o755, privateMode: 0o600}
	b.example, _ = textfile.Read(packagedExample) // nil without the package
	if info, err := os.Stat(filepath.Join(dir, keyFile)); err == nil && name == "" {
		stat := info.Sys().(*syscall.Stat_t)
		b.uid = int(stat.Uid)
		b.gid = int(stat.Gid)
		b.privateMode = info.Mode().Perm()
		return b, nil
	}
	if os.Geteuid() == 0 {
		name = cmp.Or(name, env.Getenv("SUDO_USER"))
	}
	if name == "" {
		return b, nil
	}
	var err error
	b.uid, b.gid, err = lookupOwner(env, name)
	if err != nil {
		return b, err
	}
	if isNode && name == servecmd.ServiceUser { // it has a group of its own, and need not change its rules
		b.uid = -1
		b.privateMode = 0o640
	}
	return b, nil
}
