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
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/certcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// keyStore is a directory of "holdfast certs" that also holds the clients' secrets.
type keyStore string

func missing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// issuance is what a run adds to the store.
type issuance struct {
	newCA    bool
	requests []certcmd.Request
	// The nodes and clients whose previous certificates stay valid.
	renewedNodes, renewedClients []string
}

// prepare lists the certificates of new and revoked identities and of those in --reissue, after checking all others.
func (s keyStore) prepare(env *cli.Env, old, p plan, r request, c *credentials) (todo issuance, err error) {
	for _, name := range r.reissue {
		if name != "all" && name != "ca" && !slices.Contains(p.names(), name) {
			return todo, exit.Usagef("--reissue: unknown name %q; use all, ca, or any of %v", name, p.names())
		}
	}
	if ca := s.path(caFile); old.name != "" && missing(ca) {
		return todo, exit.Configf("%s is missing: restore it, because the cluster would not trust a new CA", ca)
	}
	for i, name := range p.names() {
		req := certcmd.Request{Clients: []string{name}, Life: r.life, NotBefore: c.rules.RevokedBefore(name), Warnings: env.Err}
		if req.NotBefore.After(time.Now()) {
			return todo, exit.Configf("the certificates of %s would be refused until %s: check this machine's clock, and %s in %s",
				name, req.NotBefore.Format(time.RFC3339), revokedSection, c.rules.path)
		}
		renewed := &todo.renewedClients
		if i < len(p.nodes) {
			req.Clients = nil
			req.Peers = p.peers[i : i+1]
			req.Hosts = union(p.hosts, []string{p.nodes[i].host})
			renewed = &todo.renewedNodes
		}
		switch {
		case slices.Contains(c.revoked, name):
		case !s.hasIssued(name):
			if slices.Contains(c.earlier, name) { // its files were deleted
				*renewed = append(*renewed, name)
			}
		case selects(r.reissue, name):
			*renewed = append(*renewed, name)
		default:
			if err := s.check(env, name, req.Hosts); err != nil {
				return todo, exit.Configf("the certificate of %s: %v; to replace it and its key, add --reissue %[1]s", name, err)
			}
			continue
		}
		if i < len(old.nodes) { // peers dial a moved node's old host until they restart
			req.Hosts = append(req.Hosts, old.nodes[i].host)
		}
		todo.requests = append(todo.requests, req)
	}
	todo.newCA = slices.Contains(r.reissue, "ca")
	if todo.newCA && len(todo.requests) > 0 {
		return todo, exit.Usagef("--reissue ca needs a run of its own: every host must trust the new CA before it issues a certificate")
	}
	return todo, nil
}

// issue writes the new CA or certificates, and says which credentials stay valid.
func (s keyStore) issue(env *cli.Env, todo issuance, life time.Duration) error {
	if todo.newCA {
		return s.replaceCA(env, life)
	}
	for _, req := range todo.requests {
		if _, err := certcmd.Issue(string(s), req); err != nil {
			return err
		}
	}
	if names := strings.Join(todo.renewedNodes, ", "); names != "" {
		env.Warnf("the old certificates of %s stay valid until they expire or the CA is replaced", names)
	}
	if names := strings.Join(todo.renewedClients, ", "); names != "" {
		env.Warnf("the old certificates and the secrets of %s stay valid; after a leak, use --revoke NAME", names)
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
	env.Warnf("the clients' secrets stay valid under the new CA; after a leak, add --revoke all to --reissue all")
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
	return !missing(certcmd.Files(string(s), name).Key) || s.hasCopy(name)
}

// hasCopy reports whether an identity has a directory of its own with a key.
func (s keyStore) hasCopy(name string) bool {
	copyIn := func(kind string) string { return filepath.Join(string(s), "..", kind, name, keyFile) }
	return !missing(copyIn("nodes")) || !missing(copyIn("clients"))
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

// notBefore returns the start of an identity's stored certificate, or the zero time if there is no valid one.
func (s keyStore) notBefore(name string) time.Time {
	text, _ := textfile.Read(certcmd.Files(string(s), name).Cert)
	certs := certificates(text)
	if len(certs) == 0 {
		return time.Time{}
	}
	return certs[0].NotBefore
}

// read returns an identity's files by their names in its directory.
func (s keyStore) read(name string, withSecret bool) (_ map[string][]byte, err error) {
	f := certcmd.Files(string(s), name)
	paths := map[string]string{certFile: f.Cert, keyFile: f.Key}
	files := map[string][]byte{}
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
