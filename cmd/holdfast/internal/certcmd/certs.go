// Package certcmd implements the commands that generate certificates and secrets.
package certcmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/redact"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// Commands returns the commands of this package.
func Commands(env *cli.Env) []*cobra.Command {
	return []*cobra.Command{newCerts(env), newSecret(env)}
}

// Request holds the settings of "holdfast certs".
type Request struct {
	Peers, Hosts, Clients []string
	Life                  time.Duration
	NotBefore             time.Time // limits the backdating of the certificates
	Warnings              io.Writer // receives warnings; may be nil
}

func newCerts(env *cli.Env) *cobra.Command {
	cfg := Request{Life: 365 * 24 * time.Hour}
	cmd := &cobra.Command{
		Use:   "certs DIR",
		Short: "Generate a CA and TLS certificates for nodes and clients",
		Long: `Create a CA in DIR, unless it has one, and issue certificates from it: NAME.pem,
with the private key in NAME-key.pem. Existing certificates are reissued, and
running nodes reload them. A node's certificate is named after its ID in
--peers. A client's name is its identity in the cluster.

The CA's private key, ca-key.pem, is stored unencrypted. That is suitable for
development and small private networks; do not copy it to the nodes.`,
		Example: `  holdfast certs certs --clients billing,ops \
    --peers n1=10.0.0.1:7421,n2=10.0.0.2:7421,n3=10.0.0.3:7421`,
		Args: cli.PathArgs("DIR"),
	}
	t := env.Flags(cmd)
	t.List(&cfg.Peers, "peers", "id=host:port,...", "Nodes to issue certificates for, as in --peers of \"holdfast serve\"; the port is optional")
	t.List(&cfg.Hosts, "hosts", "host,...", "Extra DNS names and IP addresses for every node certificate, besides the node's own host, localhost and 127.0.0.1")
	t.List(&cfg.Clients, "clients", "name,...", "Clients to issue certificates for")
	t.Duration(&cfg.Life, "life", "Validity period of the certificates; a new CA is valid ten times as long")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg.Warnings = env.Err
		joined := append(cli.SeparatorWarnings("hosts", cfg.Hosts), cli.SeparatorWarnings("clients", cfg.Clients)...)
		for _, w := range joined {
			env.Warnf("warning: %s", w)
		}
		before, _ := os.ReadDir(args[0]) // it may not exist yet
		made, err := Issue(args[0], cfg)
		noteReplaced(env, before, made)
		life := cmd.Flag("life").Value.String()
		if _, notBare := strconv.Atoi(life); err == nil && notBare == nil && cfg.Life < 24*time.Hour { // openssl counts in days
			env.Warnf("warning: --life %s means seconds, so the certificates expire in %s; for days, use --life %[1]sd and a new directory", life, duration.Format(cfg.Life))
		}
		for _, name := range made {
			fmt.Fprintln(env.Out, escape.Text(filepath.Join(args[0], name+".pem")))
		}
		return err
	}
	return cmd
}

// noteReplaced says that the certificates that were overwritten still work.
func noteReplaced(env *cli.Env, before []fs.DirEntry, made []string) {
	var replaced []string
	for _, name := range made {
		if slices.ContainsFunc(before, func(file fs.DirEntry) bool { return file.Name() == name+".pem" }) {
			replaced = append(replaced, name)
		}
	}
	if len(replaced) > 0 {
		env.Warnf("the old certificates of %s stay valid until they expire; after a leak, replace the CA, "+
			"or list a client under revoked-certificates in the access file", strings.Join(replaced, ", "))
	}
}

// Issue issues the certificates and returns the names of those it wrote.
func Issue(dir string, cfg Request) (made []string, err error) {
	if cfg.Life < time.Minute || cfg.Life > MaxLife {
		return nil, exit.Usagef("--life %s: use 1m to %s, such as 90d", cfg.Life, duration.Format(MaxLife))
	}
	if len(cfg.Peers)+len(cfg.Clients) == 0 {
		return nil, exit.Usagef("no certificates requested: set --peers or --clients")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, exit.Errorf(exit.Failed, "%v", err)
	}
	ca, isNew, err := openCA(dir, cfg.Life)
	if err != nil {
		return nil, exit.Errorf(exit.Failed, "open the CA in %s: %v", dir, err)
	}
	ca = ca.WithNotBefore(cfg.NotBefore)
	if isNew {
		made = append(made, caName)
	}
	const newCA = "to create a new CA, use another directory"
	switch end := ca.Expires(); {
	case time.Until(end) <= 0:
		return nil, exit.Errorf(exit.Failed, "the CA in %s expired at %s, so its certificates are no longer valid; %s", dir, end.Format(time.RFC3339), newCA)
	case time.Until(end) < cfg.Life && cfg.Warnings != nil:
		fmt.Fprintf(cfg.Warnings, "holdfast: the certificates are valid only until %s, when the CA in %s expires; %s\n", end.Format(time.RFC3339), dir, newCA)
	}
	taken := map[string]bool{caName: true}
	save := func(name string, pair secure.Pair, err error) error {
		if name == "" || taken[name] || name != filepath.Base(name) || strings.HasPrefix(name, ".") || strings.HasSuffix(name, keySuffix) {
			return exit.Usagef("invalid certificate name %q: use a unique file name other than \"ca\" that does not start with a dot or end in %s", name, keySuffix)
		}
		taken[name] = true
		key := filepath.Join(dir, name+keySuffix+".pem")
		owner, mode := ownership(key)
		if err == nil {
			_, err = pair.Save(dir, name)
		}
		if err != nil {
			return exit.Errorf(exit.Failed, "issue the certificate for %s: %v", name, err)
		}
		if now, _ := ownership(key); owner != "" && owner != now && cfg.Warnings != nil {
			fmt.Fprintf(cfg.Warnings, "holdfast: warning: %s has a new owner, so its user may fail to read it; "+
				"restore that with chown %s and chmod %o\n", escape.Text(key), owner, mode)
		}
		made = append(made, name)
		return nil
	}
	for i, item := range cfg.Peers {
		id, host, err := certPeer(item)
		if err != nil {
			return made, exit.Usagef("--peers: %v", redact.AddressError(err, redact.NoPassword, cfg.Peers[i:]...))
		}
		hosts := slices.Concat([]string{host, "localhost", "127.0.0.1"}, cfg.Hosts)
		slices.Sort(hosts)
		pair, err := ca.Node(id, slices.Compact(hosts), cfg.Life)
		if err := save(id, pair, err); err != nil {
			return made, err
		}
	}
	for _, name := range cfg.Clients {
		pair, err := ca.Client(name, cfg.Life)
		if err := save(name, pair, err); err != nil {
			return made, err
		}
	}
	return made, nil
}

// ownership returns a file's owner as UID:GID, and its permissions. owner is empty if there is no such file.
func ownership(path string) (owner string, mode fs.FileMode) {
	info, err := os.Stat(path)
	if err != nil {
		return "", 0
	}
	stat := info.Sys().(*syscall.Stat_t)
	return fmt.Sprintf("%d:%d", stat.Uid, stat.Gid), info.Mode().Perm()
}

// certPeer returns the ID and host in an item of --peers. A certificate's host may also be a wildcard.
func certPeer(item string) (id, host string, err error) {
	plain := strings.Replace(item, "=*.", "=", 1)
	peer, err := servecmd.ParsePeer(plain)
	if err != nil {
		return "", "", err
	}
	host, _, _ = net.SplitHostPort(peer.Addr)
	if host == "" {
		return "", "", fmt.Errorf("%q has no host; use id=host:port, as in n1=10.0.0.1:7421", item)
	}
	if plain != item {
		host = "*." + host
	}
	return peer.ID, host, nil
}

// MaxLife is 25 years, so that the CA's tenfold validity still fits in a time.Duration.
const MaxLife = 25 * 365 * 24 * time.Hour

const (
	caName    = "ca"
	keySuffix = "-key" // secure.Pair.Save appends it to the name of a key file
)

// CreateCA writes a new CA to dir, over any that is there. It lasts ten times the life of its certificates.
func CreateCA(dir string, life time.Duration) (*secure.CA, error) {
	ca, err := secure.NewCA("holdfast "+filepath.Base(dir), 10*min(life, MaxLife))
	if err != nil {
		return nil, err
	}
	pair, err := ca.Pair()
	if err == nil {
		_, err = pair.Save(dir, caName)
	}
	return ca, err
}

// openCA loads the directory's CA, or creates one.
func openCA(dir string, life time.Duration) (ca *secure.CA, isNew bool, err error) {
	cert, errCert := textfile.Read(filepath.Join(dir, caName+".pem"))
	key, errKey := textfile.Read(filepath.Join(dir, caName+keySuffix+".pem"))
	if errors.Is(errCert, fs.ErrNotExist) && errors.Is(errKey, fs.ErrNotExist) {
		ca, err = CreateCA(dir, life)
		return ca, true, err
	}
	if err := errors.Join(errCert, errKey); err != nil {
		return nil, false, err
	}
	ca, err = secure.LoadCA(secure.Pair{Cert: cert, Key: key})
	return ca, false, err
}

func newSecret(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "secret",
		Short: "Generate a secret for client authentication",
		Long: `Generate a random secret and print it to stdout, for use in a client's
--secret-file. The matching entry for the nodes' --access-file is printed to
stderr. That entry is a hash and does not contain the secret.`,
		Example: `  (umask 077; holdfast secret > billing.secret)`,
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			secret := secure.NewSecret()
			text := secret
			if env.Terminal(env.Out) != nil { // a file's newline would end up in the HTTP header of a tool such as Prometheus
				text += "\n"
			}
			if _, err := fmt.Fprint(env.Out, text); err != nil {
				return exit.Errorf(exit.Failed, "write the secret: %v", err)
			}
			fmt.Fprintf(env.Err, "for --access-file: secrets: [\"%s\"]\n", secure.ProofOf([]byte(secret)))
			return nil
		},
	}
}

// Files returns the paths of a certificate that Issue has written to dir, of its key and of the CA.
func Files(dir, name string) secure.Files {
	path := func(name string) string { return filepath.Join(dir, name+".pem") }
	return secure.Files{Cert: path(name), Key: path(name + keySuffix), CA: path(caName)}
}
