package adminapi

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// The values of Expiry.Kind.
const (
	ExpiryCA     = "ca"
	ExpiryNode   = "node"
	ExpiryClient = "client"
)

// shortLife is the longest lifetime of a certificate that is presumed to be renewed by a program.
const shortLife = 10 * 24 * time.Hour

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

// ShortLived reports whether a program is presumed to renew the certificate.
func (e Expiry) ShortLived() bool { return e.ExpiresAt.Sub(e.NotBefore) <= shortLife }

// Due reports whether the certificate should have been renewed by now.
func (e Expiry) Due(now time.Time) bool {
	if e.Kind == ExpiryClient && e.ShortLived() {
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
		case ExpiryCA:
			subject = fmt.Sprintf("the CA %q", e.Name)
			remedy = "replace it, and every certificate that it has issued"
		case ExpiryClient:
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
		case e.Kind != ExpiryClient:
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
