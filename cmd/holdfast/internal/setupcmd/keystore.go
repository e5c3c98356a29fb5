package setupcmd

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/certcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// keyStore is a directory of "holdfast certs" that also holds the clients' secrets.
type keyStore string

func missing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// issue issues the certificates of new identities and those in --reissue, after checking all others.
func (s keyStore) issue(env *cli.Env, old, p plan, r request) error {
	for _, name := range r.reissue {
		if name != "all" && name != "ca" && !slices.Contains(p.names(), name) {
			return exit.Usagef("--reissue: unknown name %q; use all, ca, or any of %v", name, p.names())
		}
	}
	if ca := s.path(caFile); old.name != "" && missing(ca) {
		return exit.Configf("%s is missing: restore it, because the cluster would not trust a new CA", ca)
	}
	var wanted []certcmd.Request
	for i, name := range p.names() {
		req := certcmd.Request{Clients: []string{name}, Life: r.life, Warnings: env.Err}
		if i < len(p.nodes) {
			req.Clients, req.Peers, req.Hosts = nil, p.peers[i:i+1], union(p.hosts, []string{p.nodes[i].host})
		}
		if !s.hasIssued(name) || slices.Contains(r.reissue, name) || slices.Contains(r.reissue, "all") {
			if i < len(old.nodes) { // peers dial a moved node's old host until they restart
				req.Hosts = append(req.Hosts, old.nodes[i].host)
			}
			wanted = append(wanted, req)
		} else if err := s.check(env, name, req.Hosts); err != nil {
			return exit.Configf("the certificate of %s: %v; to replace it and its key, add --reissue %[1]s", name, err)
		}
	}
	if slices.Contains(r.reissue, "ca") {
		if len(wanted) > 0 {
			return exit.Usagef("--reissue ca needs a run of its own: every host must trust the new CA before it issues a certificate")
		}
		return s.replaceCA(env, r.life)
	}
	for _, req := range wanted {
		if _, err := certcmd.Issue(string(s), req); err != nil {
			return err
		}
	}
	return nil
}

// replaceCA creates the CA that issues all further certificates. The previous ones stay trusted until the operator
// deletes oldCAFile.
func (s keyStore) replaceCA(env *cli.Env, life time.Duration) error {
	trusted, err := s.trusted()
	if err != nil {
		return err
	}
	if err := writeFile(s.path(oldCAFile), trusted, 0o644, -1, -1); err != nil {
		return err
	}
	if _, err := certcmd.CreateCA(string(s), life); err != nil {
		return err
	}
	env.Warnf("created a new CA; once every node and client has it, use --reissue all, and once they have those files, delete %s", s.path(oldCAFile))
	return nil
}

// trusted returns the CA file of the nodes and clients.
func (s keyStore) trusted() ([]byte, error) {
	current, err := textfile.Read(s.path(caFile))
	if err != nil || missing(s.path(oldCAFile)) {
		return current, err
	}
	old, err := textfile.Read(s.path(oldCAFile))
	return slices.Concat(bytes.TrimSpace(current), []byte("\n"), old), err
}

// unknownIssuer reports whether none of the CAs has issued a certificate that is otherwise valid.
func unknownIssuer(cert *x509.Certificate, cas []byte) bool {
	opts := x509.VerifyOptions{Roots: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	opts.Roots.AppendCertsFromPEM(cas)
	_, err := cert.Verify(opts)
	return errors.As(err, new(x509.UnknownAuthorityError))
}

// hasIssued reports whether an identity has a key, even if only the copy in its own directory is left.
func (s keyStore) hasIssued(name string) bool {
	copyIn := func(kind string) string { return filepath.Join(string(s), "..", kind, name, keyFile) }
	return !missing(certcmd.Files(string(s), name).Key) || !missing(copyIn("nodes")) || !missing(copyIn("clients"))
}

// check verifies that a certificate matches its key and a trusted CA, and is valid for the hosts.
func (s keyStore) check(env *cli.Env, name string, hosts []string) error {
	files, err := s.read(name, false)
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(files[certFile], files[keyFile])
	if err != nil {
		return err
	}
	if unknownIssuer(pair.Leaf, files[caFile]) {
		return fmt.Errorf("its CA is no longer trusted: copy a node's %s to %s until all certificates are replaced", caFile, s.path(oldCAFile))
	}
	if end := pair.Leaf.NotAfter; time.Until(end) < end.Sub(pair.Leaf.NotBefore)/5 {
		env.Warnf("warning: the certificate of %s is valid only until %s; renew it with --reissue %[1]s", name, end.Format(time.DateOnly))
	}
	for _, host := range hosts {
		err = cmp.Or(err, pair.Leaf.VerifyHostname(host))
	}
	return err
}

func (s keyStore) path(file string) string       { return filepath.Join(string(s), file) }
func (s keyStore) secretPath(name string) string { return s.path(name + ".secret") }

// secretProof returns the hash of a client's secret, which it creates if there is none.
func (s keyStore) secretProof(name string) (string, error) {
	if missing(s.secretPath(name)) {
		if err := writeFile(s.secretPath(name), []byte(secure.NewSecret()+"\n"), 0o600, -1, -1); err != nil {
			return "", err
		}
	}
	secret, err := clientconf.Secret(s.secretPath(name))
	return secure.ProofOf([]byte(secret)).String(), err
}

// read returns an identity's files by their names in its directory.
func (s keyStore) read(name string, withSecret bool) (_ map[string][]byte, err error) {
	f := certcmd.Files(string(s), name)
	paths, files := map[string]string{certFile: f.Cert, keyFile: f.Key}, map[string][]byte{}
	if withSecret {
		paths[secretFile] = s.secretPath(name)
	}
	for file, path := range paths {
		if files[file], err = textfile.Read(path); err != nil {
			return nil, err
		}
	}
	files[caFile], err = s.trusted()
	return files, err
}
