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
)

// The values of Expiry.Kind.
const (
	KindCA     = "ca"
	KindNode   = "node"
	KindClient = "client"
)

const (
	day = 24 * time.Hour

	// The longest warnings before an expiry. Replacing a CA takes three rounds over all hosts, so it gets more notice.
	maxNotice   = 30 * day
	maxCANotice = 90 * day

	// shortLife is the longest lifetime of a certificate that is presumed to be renewed by a program.
	shortLife = 10 * day
	// maxReportedAfterExpiry ends the warning about a client that has been retired.
	maxReportedAfterExpiry = 7 * day
	// maxClientExpiries bounds the memory and the metric series.
	maxClientExpiries = 1000
)

// Expiry describes the end of a certificate that a node depends on.
type Expiry struct {
	Kind      string    `json:"kind"`
	Name      string    `json:"name"`           // in the certificate
	Node      string    `json:"node,omitempty"` // that uses it; empty for a client's
	NotBefore time.Time `json:"not_before"`
	ExpiresAt time.Time `json:"expires_at"`
	DueAt     time.Time `json:"due_at"`           // when it should have been renewed
	SeenAt    time.Time `json:"seen_at,omitzero"` // when a client last presented it

	// UsedFrom is a host that has an open connection with this client certificate. It is set only once that is due.
	UsedFrom string `json:"used_from,omitempty"`
}

// newExpiry makes a certificate due for the last fifth of its lifetime. Tools renew it with a third or a half left.
func newExpiry(kind string, c *x509.Certificate) Expiry {
	name, err := NameOf(c)
	if err != nil {
		name = fmt.Sprintf("serial %x", c.SerialNumber)
	}

	longest := maxNotice
	if kind == KindCA {
		longest = maxCANotice
	}
	notice := min(c.NotAfter.Sub(c.NotBefore)/5, longest)
	return Expiry{Kind: kind, Name: name, NotBefore: c.NotBefore, ExpiresAt: c.NotAfter, DueAt: c.NotAfter.Add(-notice)}
}

// replacing returns e as the successor of old. If that is a renewal, the time by which a CA may have backdated the
// certificate does not count as lifetime. Otherwise one that lasts for minutes would be due from the start.
func (e Expiry) replacing(old Expiry) Expiry {
	switch {
	case e.ExpiresAt.Equal(old.ExpiresAt):
		e.DueAt = old.DueAt
	case e.ExpiresAt.After(old.ExpiresAt):
		life := max(time.Until(e.ExpiresAt), e.ExpiresAt.Sub(e.NotBefore)-Backdate)
		e.DueAt = e.ExpiresAt.Add(-min(life/5, e.notice()))
	}
	return e
}

func (e Expiry) notice() time.Duration { return e.ExpiresAt.Sub(e.DueAt) }

func (e Expiry) isShortLived() bool { return e.ExpiresAt.Sub(e.NotBefore) <= shortLife }

// Due reports whether the certificate should have been renewed by now.
func (e Expiry) Due(now time.Time) bool {
	if e.Kind == KindClient && e.isShortLived() {
		// A connection often outlasts several such certificates, and shows only the first. Only a handshake proves that
		// a renewal was missed.
		return e.SeenAt.After(e.DueAt)
	}
	return now.After(e.DueAt)
}

// ExpiryWarnings returns a sentence for each distinct certificate, those that expire first at the top.
func ExpiryWarnings(list []Expiry, now time.Time) (warnings []string) {
	for _, e := range MergeExpiries(list) {
		subject := "the certificate of node " + e.Node
		remedy := "renew it"
		switch e.Kind {
		case KindCA:
			subject = fmt.Sprintf("the CA %q", e.Name)
			remedy = "replace it, and every certificate that it has issued"
		case KindClient:
			subject = "the certificate of client " + e.Name
			remedy = "renew it, and connect once with the new one"
		}
		if e.UsedFrom != "" {
			remedy = "renew it, and restart the program on " + e.UsedFrom + " that is still connected with it"
		}

		verb := "expires"
		if now.After(e.ExpiresAt) {
			verb = "expired"
		}
		text := fmt.Sprintf("%s %s at %s: %s", subject, verb, e.ExpiresAt.UTC().Format("2006-01-02 15:04:05 MST"), remedy)
		if !slices.Contains(warnings, text) {
			warnings = append(warnings, text)
		}
	}
	return warnings
}

func compareExpiries(a, b Expiry) int {
	return cmp.Or(
		a.ExpiresAt.Compare(b.ExpiresAt),
		cmp.Compare(a.Kind, b.Kind),
		cmp.Compare(a.Node, b.Node),
		cmp.Compare(a.Name, b.Name),
	)
}

// MergeExpiries returns the distinct certificates in the order of their expiry, with only the most urgent of each
// client.
func MergeExpiries(list []Expiry) (merged []Expiry) {
	clients := map[string]Expiry{}
	for _, e := range list {
		other, known := clients[e.Name]
		switch {
		case e.Kind != KindClient:
			merged = append(merged, e)
		case !known || e.moreUrgent(other):
			clients[e.Name] = e
		}
	}

	merged = slices.AppendSeq(merged, maps.Values(clients))
	slices.SortStableFunc(merged, compareExpiries)
	return slices.CompactFunc(merged, func(a, b Expiry) bool { return compareExpiries(a, b) == 0 }) // ports share files
}

// moreUrgent orders the certificates of one client. The host breaks a tie, so that all nodes name the same one.
func (e Expiry) moreUrgent(other Expiry) bool {
	inUse := e.UsedFrom != ""
	otherInUse := other.UsedFrom != ""
	if inUse != otherInUse {
		return inUse
	}
	return cmp.Or(e.ExpiresAt.Compare(other.ExpiresAt), cmp.Compare(e.UsedFrom, other.UsedFrom)) < 0
}

// Expiries lists the certificates of the ports and their CAs under the node's name, and one certificate of each client:
// one that is due and has an open connection, or else the one that it has presented last. k may be nil.
func (r *Reloader) Expiries(node string) []Expiry {
	if r == nil {
		return nil
	}

	list := r.clients.list(r.access.Load())
	var inUse []Expiry
	for _, p := range r.Ports() {
		for _, e := range p.current.Load().expiries {
			e.Node = node
			list = append(list, e)
		}
		inUse = append(inUse, p.dueInUse()...)
	}

	inUse = MergeExpiries(inUse)
	inUse = inUse[:min(len(inUse), maxClientExpiries)]
	return MergeExpiries(append(list, inUse...))
}

// dueInUse lists the certificates of open client connections that are due. A program that has read its certificate
// only once cannot reconnect after the expiry, whatever other programs with its identity have presented since.
func (p *Port) dueInUse() (list []Expiry) {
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
		if e.matters(p.reloader.access.Load()) {
			list = append(list, e)
		}
	}
	return list
}

// NoteClient records a client's certificate, unless the client has presented another one since. k may be nil.
func (r *Reloader) NoteClient(e Expiry) {
	e.UsedFrom = "" // the record outlasts the connection
	if r != nil && e.matters(r.access.Load()) {
		r.clients.put(e)
	}
}

// clientExpiry describes a certificate that a client is presenting.
func (p *Port) clientExpiry(c *x509.Certificate) Expiry {
	e := newExpiry(KindClient, c)
	e.SeenAt = time.Now().UTC()
	if old, ok := p.reloader.clients.get(e.Name); ok {
		e = e.replacing(old)
	}
	return e
}

// noteClient records the verified certificate of a connection.
func (p *Port) noteClient(e Expiry) {
	if p.name != peerPort {
		p.reloader.NoteClient(e)
	}
}

// matters reports whether a client may still depend on its certificate.
func (e Expiry) matters(rules *Access) bool {
	removed := rules != nil && !rules.Knows(e.Name)
	revoked := e.NotBefore.Before(rules.RevokedBefore(e.Name))
	inUse := e.UsedFrom != "" && !e.isShortLived() // connections routinely outlast a short-lived one
	retired := !inUse && time.Since(e.ExpiresAt) > min(e.notice(), maxReportedAfterExpiry)
	return !removed && !revoked && !retired
}

// clientExpiries holds the certificate that each identity has presented last.
type clientExpiries struct {
	mu     sync.Mutex
	byName map[string]Expiry
}

func (c *clientExpiries) get(name string) (Expiry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.byName[name]
	return e, ok
}

func (c *clientExpiries) put(e Expiry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName == nil {
		c.byName = make(map[string]Expiry)
	}

	old, known := c.byName[e.Name]
	hasRoom := known || len(c.byName) < maxClientExpiries
	superseded := e.SeenAt.Before(old.SeenAt)
	if hasRoom && !superseded {
		c.byName[e.Name] = e
	}
}

// list returns the entries that still matter, and forgets the others.
func (c *clientExpiries) list(rules *Access) []Expiry {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byName, func(_ string, e Expiry) bool { return !e.matters(rules) })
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

	own := newExpiry(KindNode, m.cert.Leaf)
	if old != nil {
		own = own.replacing(old.expiries[0])
	}
	m.expiries = []Expiry{own}
	for _, issuer := range chain[1:] {
		m.expiries = append(m.expiries, newExpiry(KindCA, issuer))
	}

	// The clients may have another CA than the port. Any but the last to expire may be a leftover that is not in use.
	if len(cas) > 0 {
		m.expiries = append(m.expiries, newExpiry(KindCA, cas[len(cas)-1]))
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
