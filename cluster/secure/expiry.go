package secure

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

const (
	day = 24 * time.Hour

	// The longest warnings before an expiry. Replacing a CA takes three rounds over all hosts, so it gets more notice.
	maxNotice   = 30 * day
	maxCANotice = 90 * day

	// maxReportedAfterExpiry ends the warning about a client that has been retired.
	maxReportedAfterExpiry = 7 * day
	// maxClientExpiries bounds the memory and the metric series.
	maxClientExpiries = 1000
)

// newExpiry makes a certificate due for the last fifth of its lifetime. Tools renew it with a third or a half left.
func newExpiry(kind string, c *x509.Certificate) adminapi.Expiry {
	name, err := NameOf(c)
	if err != nil {
		name = fmt.Sprintf("serial %x", c.SerialNumber)
	}

	longest := maxNotice
	if kind == adminapi.ExpiryCA {
		longest = maxCANotice
	}
	notice := min(c.NotAfter.Sub(c.NotBefore)/5, longest)
	return adminapi.Expiry{Kind: kind, Name: name, NotBefore: c.NotBefore, ExpiresAt: c.NotAfter, DueAt: c.NotAfter.Add(-notice)}
}

// replacing returns e as the successor of old. If that is a renewal, the time by which a CA may have backdated the
// certificate does not count as lifetime. Otherwise one that lasts for minutes would be due from the start.
func replacing(e, old adminapi.Expiry) adminapi.Expiry {
	switch {
	case e.ExpiresAt.Equal(old.ExpiresAt):
		e.DueAt = old.DueAt
	case e.ExpiresAt.After(old.ExpiresAt):
		life := max(time.Until(e.ExpiresAt), e.ExpiresAt.Sub(e.NotBefore)-Backdate)
		e.DueAt = e.ExpiresAt.Add(-min(life/5, noticeOf(e)))
	}
	return e
}

func noticeOf(e adminapi.Expiry) time.Duration { return e.ExpiresAt.Sub(e.DueAt) }

// Expiries lists the certificates of the ports and their CAs under the node's name, and one certificate of each client:
// one that is due and has an open connection, or else the one that it has presented last. r may be nil.
func (r *Reloader) Expiries(node string) []adminapi.Expiry {
	if r == nil {
		return nil
	}

	list := r.clients.list(r.access.Load())
	var inUse []adminapi.Expiry
	for _, p := range r.Ports() {
		for _, e := range p.current.Load().expiries {
			e.Node = node
			list = append(list, e)
		}
		inUse = append(inUse, p.dueInUse()...)
	}

	inUse = adminapi.MergeExpiries(inUse)
	inUse = inUse[:min(len(inUse), maxClientExpiries)]
	return adminapi.MergeExpiries(append(list, inUse...))
}

// dueInUse lists the certificates of open client connections that are due. A program that has read its certificate
// only once cannot reconnect after the expiry, whatever other programs with its identity have presented since.
func (p *Port) dueInUse() (list []adminapi.Expiry) {
	if p.name == peerPort {
		return nil
	}

	now := time.Now()
	for _, c := range p.connections() {
		e := c.expiry
		if !e.Due(now) {
			continue
		}

		addr := c.RemoteAddr().String()
		host, _, _ := net.SplitHostPort(addr)
		e.UsedFrom = cmp.Or(host, addr)
		if matters(e, p.reloader.access.Load()) {
			list = append(list, e)
		}
	}
	return list
}

// NoteClient records a client's certificate, unless the client has presented another one since. r may be nil.
func (r *Reloader) NoteClient(e adminapi.Expiry) {
	e.UsedFrom = "" // the record outlasts the connection
	if r != nil && matters(e, r.access.Load()) {
		r.clients.put(e)
	}
}

// clientExpiry describes a certificate that a client is presenting.
func (p *Port) clientExpiry(c *x509.Certificate) adminapi.Expiry {
	e := newExpiry(adminapi.ExpiryClient, c)
	e.SeenAt = time.Now().UTC()
	if old, ok := p.reloader.clients.get(e.Name); ok {
		e = replacing(e, old)
	}
	return e
}

// noteClient records the verified certificate of a connection.
func (p *Port) noteClient(e adminapi.Expiry) {
	if p.name != peerPort {
		p.reloader.NoteClient(e)
	}
}

// matters reports whether a client may still depend on its certificate.
func matters(e adminapi.Expiry, rules *Access) bool {
	removed := rules != nil && !rules.Knows(e.Name)
	revoked := e.NotBefore.Before(rules.RevokedBefore(e.Name))
	inUse := e.UsedFrom != "" && !e.ShortLived() // connections routinely outlast a short-lived one
	retired := !inUse && time.Since(e.ExpiresAt) > min(noticeOf(e), maxReportedAfterExpiry)
	return !removed && !revoked && !retired
}

// clientExpiries holds the certificate that each identity has presented last.
type clientExpiries struct {
	mu     sync.Mutex
	byName map[string]adminapi.Expiry
}

func (c *clientExpiries) get(name string) (adminapi.Expiry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.byName[name]
	return e, ok
}

func (c *clientExpiries) put(e adminapi.Expiry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName == nil {
		c.byName = make(map[string]adminapi.Expiry)
	}

	old, known := c.byName[e.Name]
	hasRoom := known || len(c.byName) < maxClientExpiries
	superseded := e.SeenAt.Before(old.SeenAt)
	if hasRoom && !superseded {
		c.byName[e.Name] = e
	}
}

// list returns the entries that still matter, and forgets the others.
func (c *clientExpiries) list(rules *Access) []adminapi.Expiry {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byName, func(_ string, e adminapi.Expiry) bool { return !matters(e, rules) })
	return slices.Collect(maps.Values(c.byName))
}

// setExpiries derives earliest and expiries from the certificate and the CA file. old is nil at startup.
func (m *credentials) setExpiries(caFile []byte, old *credentials) error {
	cas := parseCAs(caFile)
	slices.SortFunc(cas, compareNotAfter)
	chain, err := chainOf(m.cert, cas)
	if err != nil {
		return err
	}
	m.earliest = slices.MinFunc(chain, compareNotAfter)

	own := newExpiry(adminapi.ExpiryNode, m.cert.Leaf)
	if old != nil {
		own = replacing(own, old.expiries[0])
	}
	m.expiries = []adminapi.Expiry{own}
	for _, issuer := range chain[1:] {
		m.expiries = append(m.expiries, newExpiry(adminapi.ExpiryCA, issuer))
	}

	// The clients may have another CA than the port. Any but the last to expire may be a leftover that is not in use.
	if len(cas) > 0 {
		m.expiries = append(m.expiries, newExpiry(adminapi.ExpiryCA, cas[len(cas)-1]))
	}
	return nil
}

// parseCAs returns the certificates in a CA file, and skips anything else.
func parseCAs(caFile []byte) (cas []*x509.Certificate) {
	for b, rest := pem.Decode(caFile); b != nil; b, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(b.Bytes); err == nil {
			cas = append(cas, c)
		}
	}
	return cas
}

func compareNotAfter(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

// chainOf returns a certificate, its intermediates, and the CA that signed the last of them, if that is among cas,
// which are sorted by expiry.
func chainOf(own tls.Certificate, cas []*x509.Certificate) ([]*x509.Certificate, error) {
	chain, err := x509.ParseCertificates(slices.Concat(own.Certificate...))
	if err != nil {
		return nil, err
	}

	// A CA that was renewed with the same key may appear twice. Use the one that expires later.
	for _, ca := range slices.Backward(cas) {
		if chain[len(chain)-1].CheckSignatureFrom(ca) == nil {
			return append(chain, ca), nil
		}
	}
	return chain, nil
}
