package setupcmd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
)

// namesFile lists the nodes and clients of the previous run, so that a removal is noticed even if the operator has
// deleted their files.
const namesFile = ".names"

// credentials decides which certificates and secrets the access rules accept. It writes nothing before save.
//
// Invariant: a name whose stored certificate is revoked gets a new secret and then a new certificate. The rules are
// saved first, so an interrupted run cannot leave a replaced credential valid.
type credentials struct {
	dir     string
	store   keyStore
	rules   *rules
	revoked []string                  // names whose stored credentials must be replaced
	secrets map[string]string         // new ones, by client
	proofs  map[string][]secure.Proof // the new lists of the clients that the rules already have
	earlier []string                  // see earlierNames
	names   []string                  // for namesFile
	notes   []string                  // for the operator, once all is written
}

func (c *credentials) notef(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

// update brings the rules in line with a change from the plan old to p.
func (c *credentials) update(old, p plan, r request) error {
	earlier, err := c.earlierNames()
	if err != nil {
		return err
	}
	c.earlier = earlier
	c.names = p.names()
	c.proofs = map[string][]secure.Proof{}
	if err := c.revokeRemoved(old, p); err != nil {
		return err
	}
	if err := c.revokeLeaked(p, r.revoke); err != nil {
		return err
	}

	oldNames := old.names()
	var added [][]*yaml.Node
	for _, name := range p.names() {
		if c.isRevoked(name) {
			c.revoked = append(c.revoked, name)
		}
		isClient := slices.Contains(p.clients, name)
		isAdmin := slices.Contains(r.admins, name)
		var proofs []secure.Proof
		if isClient {
			proof, err := c.updateSecret(name)
			if err != nil {
				return err
			}
			proofs = append(proofs, proof)
		}
		switch listed := c.rules.Knows(name); {
		case !listed && !slices.Contains(oldNames, name):
			identity, err := newIdentity(name, proofs, isAdmin || !isClient)
			if err != nil {
				return err
			}
			added = append(added, identity)
		case !listed:
			c.notef("warning: %s is not in %s, so it may do nothing, but its certificate is not revoked; add it there, or remove it from %s", name, c.rules.path, planFile)
		case isAdmin && !c.rules.Administers(name):
			c.notef("warning: %s keeps its rules; to make it an administrator, edit %s", name, c.rules.path)
		}
	}

	if err := c.rules.setSecrets(c.proofs); err != nil {
		return err
	}
	slices.Reverse(added) // the file lists the newest first
	return c.rules.insert("clients", slices.Concat(added...))
}

// isRevoked reports whether the store has a certificate for the name that the rules refuse.
func (c *credentials) isRevoked(name string) bool {
	start := c.store.notBefore(name)
	return !start.IsZero() && start.Before(c.rules.RevokedBefore(name))
}

// revoke refuses every certificate that has been issued for the names so far.
func (c *credentials) revoke(names []string) error {
	before := map[string]time.Time{}
	for _, name := range names {
		latest := slices.MaxFunc([]time.Time{
			time.Now().Add(-secure.Backdate),
			c.store.notBefore(name), // later if the clock was set back
			c.rules.RevokedBefore(name),
		}, time.Time.Compare)
		before[name] = latest.Truncate(time.Second).Add(time.Second)
	}
	c.revoked = append(c.revoked, names...)
	return c.rules.revoke(before)
}

func (c *credentials) revokeLeaked(p plan, names []string) error {
	for _, name := range names {
		if _, isNode := p.node(name); isNode || name == "ca" {
			return exit.Usagef("--revoke: %s is not a client; only a new CA revokes the key of a node or of the CA, so start with --reissue ca", name)
		}
		if name != "all" && !slices.Contains(p.clients, name) {
			return exit.Usagef("--revoke: unknown client %q; use all, or any of %v", name, p.clients)
		}
	}

	var leaked []string
	for _, name := range p.clients {
		if !selects(names, name) {
			continue
		}
		leaked = append(leaked, name)
		c.notef("revoked every earlier certificate and secret of %s; each node accepts them until you install its directory", name)
	}
	return c.revoke(leaked)
}

// selects reports whether the value of --reissue or --revoke includes the name.
func selects(names []string, name string) bool {
	return slices.Contains(names, name) || slices.Contains(names, "all")
}

// revokeRemoved revokes the names that the operator has deleted from both files, so that using a name again does not
// revive its old credentials.
func (c *credentials) revokeRemoved(old, p plan) error {
	oldNames := old.names()
	var removed []string
	for _, name := range c.earlier {
		switch {
		case slices.Contains(oldNames, name), c.isRevoked(name):
		case !c.rules.Knows(name):
			removed = append(removed, name)
			c.notef("revoked the credentials of %s, which you have removed; each node accepts them until you install its directory", name)
			if !missing(filepath.Join(c.dir, "nodes", name)) {
				c.notef("warning: the old key of %s still passes the handshake of the peer port; if it may have leaked, replace the CA", name)
			}
		case !slices.Contains(p.names(), name):
			c.names = append(c.names, name)
			c.notef("warning: %s is no longer in %s, but its credentials stay valid until you delete it from %s too", name, planFile, c.rules.path)
		}
	}
	return c.revoke(removed)
}

// earlierNames returns the nodes and clients for which setup has issued credentials. Earlier releases wrote no
// namesFile, so it also looks for what they have left. A certificate alone may be the work of "holdfast certs".
func (c *credentials) earlierNames() ([]string, error) {
	if missing(filepath.Join(c.dir, planFile)) {
		return nil, nil // a new cluster may start from a copy of another's certs/
	}
	text, err := readOptional(filepath.Join(c.dir, namesFile))
	if err != nil {
		return nil, err
	}
	names := strings.Fields(string(text))
	files, _ := os.ReadDir(string(c.store))
	for _, file := range files {
		name, isCert := strings.CutSuffix(file.Name(), ".pem")
		hasMore := !missing(c.store.secretPath(name)) || c.store.hasCopy(name)
		if isCert && hasMore {
			names = append(names, name)
		}
	}
	return union(names, nil), nil
}

// updateSecret returns the hash of a client's secret, which it replaces if that is revoked or was deleted.
func (c *credentials) updateSecret(name string) (secure.Proof, error) {
	path := c.store.secretPath(name)
	listed := c.rules.Proofs(name)
	isRevoked := slices.Contains(c.revoked, name)
	if !isRevoked && !missing(path) {
		proof, err := readProof(path)
		if err == nil && len(listed) > 0 && !slices.Contains(listed, proof) {
			c.notef("warning: %s does not list %s, so that secret is refused and another one stays valid; to replace both, use --revoke %s", c.rules.path, path, name)
		}
		return proof, err
	}

	c.secrets[name] = secure.NewSecret()
	proof := secure.ProofOf([]byte(c.secrets[name]))
	if !c.rules.Knows(name) {
		return proof, nil
	}
	if len(listed) == 0 { // the operator allows it only its certificate
		c.notef("%s lists no secrets for %s; to let it use its new one, add: secrets: [%q]", c.rules.path, name, proof)
		return proof, nil
	}
	var kept []secure.Proof
	if !isRevoked {
		deleted, _ := readProof(filepath.Join(c.dir, "clients", name, secretFile))
		kept = slices.DeleteFunc(listed, func(p secure.Proof) bool { return p == deleted })
		remaining := "its certificate stays valid"
		if len(kept) > 0 {
			remaining = "its certificate and its older secrets in " + c.rules.path + " stay valid"
		}
		c.notef("%s has a new secret, but %s; after a leak, use --revoke %[1]s", name, remaining)
	}
	c.proofs[name] = append(kept, proof)
	return proof, nil
}

func readProof(path string) (secure.Proof, error) {
	secret, err := clientconf.Secret(path)
	return secure.ProofOf([]byte(secret)), err
}

func (c *credentials) save() error {
	if err := os.MkdirAll(string(c.store), 0o700); err != nil {
		return err
	}
	if err := c.rules.save(); err != nil {
		return err
	}
	for name, secret := range c.secrets {
		if err := writeFile(c.store.secretPath(name), []byte(secret+"\n"), 0o600, -1, -1); err != nil {
			return err
		}
	}
	return writeFile(filepath.Join(c.dir, namesFile), []byte(strings.Join(c.names, "\n")+"\n"), 0o600, -1, -1)
}
