package secure

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// SetPeerHost tells the peer port the host at which the other nodes dial it. CheckPeerCertificate and reloads then also
// check that a certificate is valid for that host.
func (p *Port) SetPeerHost(host string) { p.peerHost.Store(&host) }

// CheckPeerCertificate returns why a node that trusts the same CAs would refuse the peer port's certificate. It returns
// nil if that node would accept it, and for any other port.
func (p *Port) CheckPeerCertificate() error {
	m := p.current.Load()
	return p.checkAsPeer(m.cert.Certificate, m.cas)
}

// checkReplacement refuses to replace a certificate that peers accept with one that they do not. Open connections would
// hide that until the next election. If peers refuse both, the old one is not worth keeping.
func (p *Port) checkReplacement(old, next *credentials) error {
	refusal := p.checkAsPeer(next.cert.Certificate, next.cas)
	if refusal == nil {
		return nil
	}

	// The new CAs judge the old certificate too, because they take effect either way.
	oldIsAccepted := p.checkAsPeer(old.cert.Certificate, next.cas) == nil
	if oldIsAccepted {
		return fmt.Errorf("peers would refuse the new certificate: %w; replace it before the node restarts", refusal)
	}
	p.warnOfRefusal(refusal)
	return nil
}

func (p *Port) warnOfRefusal(refusal error) {
	p.reloader.Log.Warn("peers with the same CA file will refuse this node's certificate; replace it or correct that file", "reason", refusal)
}

// checkAsPeer makes the checks of a peer on a chain in DER: those when it dials this node, and those when it is dialed.
func (p *Port) checkAsPeer(der [][]byte, cas *x509.CertPool) error {
	if p.name != peerPort || cas == nil {
		return nil
	}
	chain, err := x509.ParseCertificates(slices.Concat(der...))
	if err != nil {
		return err
	}

	now := time.Now()
	if err := verifyChain(chain, cas, x509.ExtKeyUsageAny, now); err != nil {
		return err
	}
	if verifyChain(chain, cas, x509.ExtKeyUsageServerAuth, now) != nil {
		return errors.New("the certificate or an issuer lacks the extended key usage serverAuth")
	}
	if verifyChain(chain, cas, x509.ExtKeyUsageClientAuth, now) != nil {
		return errors.New("the certificate or an issuer lacks the extended key usage clientAuth")
	}

	if !IsNode(chain[0]) {
		return errors.New("the certificate has no DNS name or IP address among its subject alternative names")
	}
	if host := p.peerHost.Load(); host != nil {
		return ValidFor(chain[0], []string{*host})
	}
	return nil
}
