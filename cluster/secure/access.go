package secure

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// Right is a permission that an identity can have on a key.
type Right uint8

const (
	Acquire Right = iota // acquire, renew and release; implies Query
	Query                // see the key's holder
	Break                // forcibly release another holder's lock
	rightCount
)

// Access is the access control list (ACL) loaded from a rules file. A nil *Access means that no file
// is configured: May and Administers then allow everything. All methods are safe for concurrent use
// and neither lock nor allocate.
type Access struct {
	rules    atomic.Pointer[rules]
	onChange atomic.Pointer[func()]
}

// rules is the parsed, immutable content of one file.
type rules struct {
	clients map[string]*client
	owners  map[blindedProof]Owner
	number  uint64               // counts the loads of the file
	revoked map[string]time.Time // see Access.RevokedBefore
}

type client struct {
	keys   [rightCount][]string // results of shortestPrefixes
	proofs []Proof
	admin  bool
	quota  Quota
}

// Proof is the SHA-256 hash of a secret. Nodes store only the hash.
type Proof [sha256.Size]byte

// Access loads the rules file at path and reloads it when it changes. The Reloader's ports, except for the peer port,
// refuse the certificates that it revokes.
func (r *Reloader) Access(path string) (*Access, error) {
	a := &Access{}
	err := r.add(&fileSet{what: "client access rules", paths: []string{path}, load: a.load, timeless: true})
	if err == nil {
		r.access.Store(a)
	}
	return a, err
}

// ParseAccess returns the rules in the text of a rules file.
func ParseAccess(text []byte) (*Access, error) {
	a := &Access{}
	return a, a.load([][]byte{text})
}

// OnChange sets a function to call, on the Reloader's goroutine, after each reload of the rules.
func (a *Access) OnChange(f func()) { a.onChange.Store(&f) }

func (a *Access) load(files [][]byte) error {
	r, err := parseRules(files[0])
	if err != nil {
		return err
	}

	if previous := a.rules.Load(); previous != nil {
		r.succeed(previous)
	}
	a.rules.Store(r)
	if f := a.onChange.Load(); f != nil {
		(*f)()
	}
	return nil
}

func parseRules(text []byte) (*rules, error) {
	doc, err := decodeAccess(text)
	if err != nil {
		return nil, err
	}
	if doc.Clients == nil { // most likely a partial copy or a full disk; accepting it would cost every client its locks
		return nil, errors.New("the file lists no clients; to deny all clients, write \"clients: {}\"")
	}

	defaultQuota, err := doc.DefaultQuota.over(noQuota)
	if err != nil {
		return nil, fmt.Errorf("default-quota: %w", err)
	}
	revoked, err := parseRevocations(doc.Revoked)
	if err != nil {
		return nil, fmt.Errorf("revoked-certificates: %w", err)
	}

	r := &rules{clients: make(map[string]*client), owners: make(map[blindedProof]Owner), revoked: revoked}
	for name, in := range doc.Clients {
		if err := checkIdentity(name); err != nil {
			return nil, err
		}

		c := &client{admin: in.Admin}
		if c.quota, err = in.Quota.over(defaultQuota); err != nil {
			return nil, fmt.Errorf("client %s: quota: %w", name, err)
		}

		prefixesByRight := [rightCount][]string{
			Acquire: in.Acquire,
			Query:   append(in.Query, in.Acquire...), // Acquire implies Query
			Break:   in.Break,
		}
		for right, prefixes := range prefixesByRight {
			for _, p := range prefixes {
				switch {
				case p == "*":
					p = "" // every key has the empty prefix
				case p == "" || strings.Contains(p, "*"):
					return nil, fmt.Errorf("client %s: invalid key prefix %q; use a literal prefix such as \"billing/\", or \"*\" for every key",
						name, escape.Shorten(p, 100))
				}
				c.keys[right] = append(c.keys[right], p)
			}
			c.keys[right] = shortestPrefixes(c.keys[right])
		}

		for _, s := range in.Secrets {
			sum, err := parseProof(s)
			if err != nil {
				return nil, fmt.Errorf("client %s: %w", name, err)
			}
			if other, taken := r.owners[sum.blinded()]; taken {
				return nil, fmt.Errorf("clients %s and %s have the same secret; give each its own", other.Identity, name)
			}
			r.owners[sum.blinded()] = Owner{Identity: name}
			c.proofs = append(c.proofs, sum)
		}
		r.clients[name] = c
	}
	return r, nil
}

const proofPrefix = "sha256:"

func parseProof(text string) (sum Proof, err error) {
	digits, ok := strings.CutPrefix(strings.ToLower(text), proofPrefix)
	raw, err := hex.DecodeString(digits)
	if !ok || err != nil || len(raw) != len(sum) {
		// Do not include the text in the error: it may be a plaintext secret.
		return sum, errors.New("a secret must be written as \"sha256:\" followed by 64 hexadecimal digits; generate one with \"holdfast secret\"")
	}
	return Proof(raw), nil
}

// ProofOf returns the hash of a secret.
func ProofOf(secret []byte) Proof { return sha256.Sum256(secret) }

// String returns the hash in the form used in the rules file.
func (p Proof) String() string { return proofPrefix + hex.EncodeToString(p[:]) }

const maxIdentity = 255

// checkIdentity rejects names that are empty, too long, or could be mistaken for another name when
// displayed.
func checkIdentity(name string) error {
	unprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	switch {
	case name == "":
		return errors.New("identity is empty")
	case len(name) > maxIdentity:
		return fmt.Errorf("identity is longer than %d bytes", maxIdentity)
	case !utf8.ValidString(name), strings.ContainsFunc(name, unprintable), strings.TrimSpace(name) != name:
		return fmt.Errorf("identity %q contains non-printable characters or leading or trailing spaces", name)
	}
	return nil
}

// Knows reports whether the rules list the identity.
func (a *Access) Knows(identity string) bool {
	return identity != "" && a.rules.Load().clients[identity] != nil
}

// May reports whether an identity has a right on a key. The rights on a job's marker are those on the job's key.
func (a *Access) May(identity string, right Right, key []byte) bool {
	if a == nil {
		return true
	}
	c := a.rules.Load().clients[identity]
	return c != nil && identity != "" && covers(c.keys[right], jobOf(key))
}

// jobOf returns the key of the job whose marker key is, and otherwise key. Without it, the prefix "nightly." would cover
// the marker of the job "nightly", and could make that job's callers skip it.
func jobOf(key []byte) []byte {
	for len(key) > len(jobs.MarkerSuffix) && bytes.HasSuffix(key, []byte(jobs.MarkerSuffix)) {
		key = key[:len(key)-len(jobs.MarkerSuffix)]
	}
	return key
}

// MayAny reports whether an identity has a right on at least one key.
func (a *Access) MayAny(identity string, right Right) bool {
	if a == nil {
		return true
	}
	c := a.rules.Load().clients[identity]
	return c != nil && len(c.keys[right]) > 0
}

// Administers reports whether an identity may change the cluster's membership or leader.
func (a *Access) Administers(identity string) bool {
	if a == nil {
		return true
	}
	c := a.rules.Load().clients[identity]
	return c != nil && identity != "" && c.admin
}

// NewSecret returns a new secret with 256 random bits.
func NewSecret() string {
	var b [32]byte
	_, _ = rand.Read(b[:]) // never fails
	return "hf_" + base64.RawURLEncoding.EncodeToString(b[:])
}
