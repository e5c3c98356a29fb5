package secure

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/handshake"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// Files are the PEM files of one side of TLS.
type Files struct {
	Cert string // certificate, followed by any intermediates
	Key  string // its private key
	CA   string // CA certificates used to verify the other side
}

// Given reports whether any file is set.
func (f Files) Given() bool { return f != Files{} }

// Demand is a port's client certificate policy. It applies only if the port has a CA.
type Demand uint8

const (
	Required Demand = iota // reject connections without a valid certificate
	IfGiven                // accept connections without a certificate as unauthenticated; reject invalid ones
)

// peerPort is the name of the port on which the other side is a node, not a client.
const peerPort = "peer"

// Port holds the reloadable TLS configuration of one of a node's ports. Create it with Reloader.Port.
type Port struct {
	name       string
	files      Files
	reloader   *Reloader
	demand     Demand
	minVersion uint16
	gate       *handshake.Gate // nil for the peer port
	current    atomic.Pointer[credentials]
	peerHost   atomic.Pointer[string] // see SetPeerHost
	warned     time.Time              // time of the last expiry warning

	mu    sync.Mutex
	conns map[*conn]struct{} // guarded by mu; connections whose peer presented a certificate
}

// credentials is an immutable version of a port's certificate and CAs.
type credentials struct {
	cert     tls.Certificate
	earliest *x509.Certificate // the first to expire in the chain from cert to its CA, inclusive
	expiries []adminapi.Expiry // of cert, and then of the CAs
	cas      *x509.CertPool    // nil if client certificates are not requested
	caFile   []byte
	caDigest string
	config   *tls.Config

	// The file had no damaged PEM block. See checkIntact.
	certIntact bool
	casIntact  bool
}

// Port loads a port's TLS files and reloads them when they change. name is the port's name as used in
// flags, such as "client". minVersion is tls.VersionTLS13 or tls.VersionTLS12.
func (r *Reloader) Port(name string, f Files, demand Demand, minVersion uint16) (*Port, error) {
	if f.Cert == "" || f.Key == "" {
		return nil, fmt.Errorf("--%s-tls-cert and --%s-tls-key must be set together", name, name)
	}

	p := &Port{name: name, files: f, reloader: r, demand: demand, minVersion: minVersion, conns: make(map[*conn]struct{})}
	if name != peerPort {
		p.gate = handshake.NewGate(cmp.Or(r.Log, slog.Default()).With("port", name), runtime.GOMAXPROCS(0))
	}

	set := &fileSet{
		what:     "TLS files of the " + name + " port",
		paths:    []string{f.Cert, f.Key, f.CA},
		load:     p.load,
		loadPart: p.loadPart,
		onPoll:   p.warnExpiry,
	}
	if err := r.add(set); err != nil {
		return nil, err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.ports = append(r.ports, p)
	return p, nil
}

// load applies new contents of the certificate, key and CA files, in that order.
func (p *Port) load(files [][]byte) error {
	cert, err := tls.X509KeyPair(files[0], files[1])
	if err != nil {
		return err
	}
	if time.Now().After(cert.Leaf.NotAfter) {
		return fmt.Errorf("the certificate expired at %s", cert.Leaf.NotAfter.Format(time.RFC3339))
	}

	// Only a reload waits for a certificate to become valid. At startup there is no other one to use meanwhile.
	old := p.current.Load()
	if from := cert.Leaf.NotBefore; old != nil && time.Now().Before(from) {
		return fmt.Errorf("the certificate is not valid until %s; it will be loaded then", from.Format(time.RFC3339))
	}

	next, err := p.newCredentials(cert, files[2])
	if err != nil {
		return err
	}
	next.certIntact = !textfile.HasDamagedPEM(files[0])
	if old != nil {
		if err := p.checkIntact(old, next); err != nil {
			return err
		}
		if err := p.checkReplacement(old, next); err != nil {
			return err
		}
	}
	p.use(next)
	return nil
}

// checkIntact refuses to replace an intact file with a damaged one. The parsers skip a damaged block, so a bundle would
// load without that CA, and a chain without that intermediate. As in clients, a file that has been damaged from the start
// is accepted, because there is nothing better to keep.
func (p *Port) checkIntact(old, next *credentials) error {
	const damaged = "%s has a PEM block that is cut off or malformed; write the file again before the next restart"
	switch {
	case old.casIntact && !next.casIntact:
		return fmt.Errorf(damaged, p.files.CA)
	case old.certIntact && !next.certIntact:
		return fmt.Errorf(damaged, p.files.Cert)
	}
	return nil
}

// loadPart applies the CA file or the key pair by itself. It returns what is then in use, or "" if it has changed nothing.
func (p *Port) loadPart(files [][]byte) string {
	switch {
	case p.loadCAs(files):
		return "the previous certificate and key stay in use, with the CA file as last reloaded"
	case p.loadPair(files):
		return "the previous CA file stays in use, with the certificate and key as last reloaded"
	}
	return ""
}

// loadPair applies a new key pair beside a damaged CA file, and reports whether it did. The certificate in use could
// otherwise expire before the repair.
func (p *Port) loadPair(files [][]byte) bool {
	old := p.current.Load()
	cert, err := tls.X509KeyPair(files[0], files[1])
	renewed := err == nil && !cert.Leaf.Equal(old.cert.Leaf)
	if !renewed || !textfile.HasDamagedPEM(files[2]) {
		return false
	}
	return p.load([][]byte{files[0], files[1], old.caFile}) == nil
}

// loadCAs applies only the CA file, if it is valid and has changed, and reports whether it did. Removing a CA revokes its
// certificates, which must not wait until the port's own certificate and key can be loaded.
func (p *Port) loadCAs(files [][]byte) bool {
	old := p.current.Load()
	next, err := p.newCredentials(old.cert, files[2])
	if err != nil {
		return false
	}
	next.certIntact = old.certIntact

	unchanged := next.caDigest == old.caDigest && next.casIntact == old.casIntact
	if unchanged || p.checkIntact(old, next) != nil {
		return false
	}
	// A file without a current CA would refuse everyone. It can come from an issuer whose clock is ahead.
	if !slices.ContainsFunc(parseCAs(files[2]), isWithinValidity) {
		return false
	}

	p.use(next)
	p.reloader.Log.Info("reloaded the CA file, but not the certificate and key", "port", p.name)
	if refusal := p.CheckPeerCertificate(); refusal != nil {
		p.warnOfRefusal(refusal)
	}
	return true
}

func isWithinValidity(c *x509.Certificate) bool {
	now := time.Now()
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

// use applies credentials to new connections, and then to the open ones. Handshake relies on that order.
func (p *Port) use(m *credentials) {
	if !m.casIntact {
		cmp.Or(p.reloader.Log, slog.Default()).Warn("ignoring a PEM block of the CA file that is cut off or malformed; write the file again",
			"port", p.name, "file", p.files.CA)
	}
	p.current.Store(m)
	p.closeUntrusted()
}

// newCredentials combines a certificate with the content of a CA file, which is nil if the port has none.
func (p *Port) newCredentials(cert tls.Certificate, caFile []byte) (*credentials, error) {
	m := &credentials{cert: cert, caFile: caFile, casIntact: !textfile.HasDamagedPEM(caFile)}
	if caFile != nil {
		m.cas = x509.NewCertPool()
		m.caDigest = digestCAs(caFile)
		if !m.cas.AppendCertsFromPEM(caFile) {
			return nil, errors.New("no certificate found in the CA file")
		}
	}
	if err := m.setExpiries(caFile, p.current.Load()); err != nil {
		return nil, err
	}

	m.config = &tls.Config{
		MinVersion: p.minVersion, Certificates: []tls.Certificate{m.cert}, ClientCAs: m.cas,
		// The package documentation gives the reason.
		SessionTicketsDisabled: true,
	}
	if m.cas != nil {
		m.config.ClientAuth = tls.RequireAndVerifyClientCert
		if p.demand == IfGiven {
			m.config.ClientAuth = tls.VerifyClientCertIfGiven
		}
	}
	return m, nil
}

// connections returns the open connections whose peer has presented a certificate.
func (p *Port) connections() []*conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.conns))
}

// closeUntrusted closes the connections whose peer certificate the current CAs do not verify.
func (p *Port) closeUntrusted() {
	for _, c := range p.connections() {
		err := p.verify(c.certs, c.usage, time.Now())
		if err == nil {
			continue
		}

		// A chain that verifies as of its handshake is still trusted, and has merely expired since.
		onlyExpired := p.verify(c.certs, c.usage, c.since) == nil
		if !onlyExpired {
			c.distrust(err)
		}
	}
}

// verify checks a certificate chain against the current CAs, as of the given time.
func (p *Port) verify(certs []*x509.Certificate, usage x509.ExtKeyUsage, at time.Time) error {
	return verifyChain(certs, p.current.Load().cas, usage, at)
}

func verifyChain(certs []*x509.Certificate, cas *x509.CertPool, usage x509.ExtKeyUsage, at time.Time) error {
	if len(certs) == 0 || cas == nil {
		return errors.New("no certificate")
	}

	intermediates := x509.NewCertPool()
	for _, c := range certs[1:] {
		intermediates.AddCert(c)
	}
	_, err := certs[0].Verify(x509.VerifyOptions{
		Roots:         cas,
		Intermediates: intermediates,
		KeyUsages:     []x509.ExtKeyUsage{usage},
		CurrentTime:   at,
	})
	return err
}

// Expires returns when the port's certificate, or an issuer in its chain, expires.
func (p *Port) Expires() time.Time { return p.current.Load().earliest.NotAfter }

// Name returns the port's name.
func (p *Port) Name() string { return p.name }

// Asks reports whether the port requests client certificates.
func (p *Port) Asks() bool { return p.current.Load().cas != nil }

// Demand returns the port's client certificate policy.
func (p *Port) Demand() Demand { return p.demand }

// SetConnectionLimit tells the port how many connections its server admits. With a high limit, more of them may wait
// for their TLS handshakes.
func (p *Port) SetConnectionLimit(limit int) { p.gate.SetConnectionLimit(limit) }

// OverloadedAt returns when the port last kept a caller out because too many TLS handshakes were waiting, or the
// zero time if it never has.
func (p *Port) OverloadedAt() time.Time { return p.gate.OverloadedAt() }

const warnInterval = 12 * time.Hour

// warnExpiry logs a warning once a fifth of the certificate's lifetime or less remains, by which time
// it should have been renewed. If its CA expires first, the CA's expiry counts.
func (p *Port) warnExpiry(now time.Time) {
	m := p.current.Load()
	leaf := m.cert.Leaf
	left := m.earliest.NotAfter.Sub(now)
	lifetime := leaf.NotAfter.Sub(leaf.NotBefore)
	if left > lifetime/5 {
		p.warned = time.Time{} // so that the next certificate that is due gets its warning at once
		return
	}

	if now.Sub(p.warned) < warnInterval {
		return
	}
	p.warned = now

	msg := "certificate expires soon"
	remedy := "replace the file, which is reloaded automatically"
	if left <= 0 {
		msg = "certificate has expired and new connections will fail"
	}
	if m.earliest != leaf {
		remedy = "it is a CA certificate: create a new CA and reissue every certificate that the old one signed"
	}
	p.reloader.Log.Warn(msg+"; "+remedy, "port", p.name, "certificate", m.earliest.Subject.String(),
		"expires", m.earliest.NotAfter.Format(time.RFC3339), "left", left.Round(time.Minute))
}

// maxHandshake is the number of bytes that an unauthenticated peer may send during the TLS handshake.
const maxHandshake = 32 << 10

// conn is the raw connection under TLS. It limits the handshake size and records the peer's
// certificates, so that it can be closed when they are no longer trusted.
type conn struct {
	net.Conn
	port   *Port
	used   *credentials // by the handshake of a server
	left   int          // remaining handshake budget in bytes; -1 after the handshake
	certs  []*x509.Certificate
	usage  x509.ExtKeyUsage
	since  time.Time       // when certs were presented
	expiry adminapi.Expiry // of a client's certificate
}

var errLongHandshake = errors.New("TLS handshake exceeds the size limit")

func (c *conn) Read(b []byte) (int, error) {
	if c.left < 0 {
		return c.Conn.Read(b)
	}
	if c.left == 0 {
		return 0, errLongHandshake
	}

	n, err := c.Conn.Read(b[:min(len(b), c.left)])
	c.left -= n
	return n, err
}

func (c *conn) distrust(reason error) {
	c.port.reloader.Log.Warn("closing connection: its certificate is no longer trusted",
		"port", c.port.name, "from", c.RemoteAddr().String(), "reason", reason)
	_ = c.Close()
}

func (c *conn) Close() error {
	c.port.mu.Lock()
	delete(c.port.conns, c)
	c.port.mu.Unlock()
	return c.Conn.Close()
}

// Server wraps an accepted connection in TLS. Call Handshake before using it.
func (p *Port) Server(raw net.Conn) *tls.Conn { return p.server(raw, false) }

func (p *Port) server(raw net.Conn, https bool) *tls.Conn {
	m := p.current.Load()
	raw, config := p.gate.Admit(raw, m.config, p.caller(https))
	if p.name != peerPort {
		p.rejectRevoked(config) // the gate has made a copy
	}
	if https {
		raw = &httpsConn{Conn: raw}
	}

	c := &conn{Conn: raw, port: p, used: m, left: maxHandshake, usage: x509.ExtKeyUsageClientAuth}
	return tls.Server(c, config)
}

// caller tells holdfast's own clients from those of the HTTP API, which shares their TLS files, and of other ports.
func (p *Port) caller(https bool) handshake.Caller {
	if p.name == "client" && !https {
		return handshake.Retries
	}
	return handshake.Waits
}

// HTTPSServer is Server for an HTTPS port. It tells a caller that speaks another protocol what the port is.
func (p *Port) HTTPSServer(raw net.Conn) *tls.Conn { return p.server(raw, true) }

// Client wraps a connection to another node in TLS, presenting the port's own certificate. The peer's
// certificate must be valid for host. Call Handshake before using the connection.
func (p *Port) Client(raw net.Conn, host string) *tls.Conn {
	m := p.current.Load()
	c := &conn{Conn: raw, port: p, left: maxHandshake, usage: x509.ExtKeyUsageServerAuth}
	return tls.Client(c, &tls.Config{
		MinVersion: p.minVersion, Certificates: m.config.Certificates, RootCAs: m.cas, ServerName: host,
	})
}

// Handshake runs the TLS handshake on a connection from Port.Server or Port.Client. From then on, the
// connection is closed if a reload of the CAs or the rules makes its peer untrusted.
func Handshake(ctx context.Context, t *tls.Conn) error {
	if err := t.HandshakeContext(ctx); err != nil {
		return err
	}

	c := t.NetConn().(*conn)
	c.left = -1 // the size limit applies only to the handshake
	c.certs = t.ConnectionState().PeerCertificates
	if len(c.certs) == 0 {
		return nil
	}

	c.since = time.Now()
	c.expiry = c.port.clientExpiry(c.certs[0])
	c.port.mu.Lock()
	c.port.conns[c] = struct{}{}
	c.port.mu.Unlock()

	// Check again, because the rules or the CAs may have been reloaded during the handshake. A reload stores
	// them before it scans the connections, and this connection is registered before it is checked, so
	// at least one of the two checks sees both.
	err := c.port.checkRevoked(c.certs)
	verifiedByCurrentCAs := c.used == c.port.current.Load() // never true on the dialing side, which does not set used
	if err == nil && !verifiedByCurrentCAs {
		err = c.port.verify(c.certs, c.usage, c.since)
	}
	if err != nil {
		_ = c.Close() // also unregisters it
		return err
	}

	c.port.noteClient(c.expiry)
	return nil
}

// Listener wraps ln in TLS, for servers that run the handshake themselves, as net/http does.
func (p *Port) Listener(ln net.Listener) net.Listener { return &listener{ln, p} }

type listener struct {
	net.Listener
	port *Port
}

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c, config := l.port.gate.Admit(c, l.port.current.Load().config, handshake.Waits)
	return tls.Server(&httpsConn{Conn: c}, config), nil
}

// Identity verifies the peer's certificate against the current CAs and revocations, and returns the name in it. It
// returns "" if the peer presented no certificate.
func (p *Port) Identity(state *tls.ConnectionState) (string, error) {
	if state == nil || len(state.PeerCertificates) == 0 || !p.Asks() {
		return "", nil
	}

	if err := p.verify(state.PeerCertificates, x509.ExtKeyUsageClientAuth, time.Now()); err != nil {
		return "", err
	}
	if err := p.checkRevoked(state.PeerCertificates); err != nil {
		return "", err
	}

	p.noteClient(p.clientExpiry(state.PeerCertificates[0]))
	return NameOf(state.PeerCertificates[0])
}

// SimulateHandshakeCost is for tests in virtual time, and must be called before the first connection. The port then
// computes one handshake at a time, however many cores the machine has, and calls compute during each.
func (p *Port) SimulateHandshakeCost(compute func()) {
	p.gate = handshake.NewGate(p.reloader.Log, 1)
	p.current.Load().config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		compute()
		return nil, nil // selects the port's own certificate
	}
}
