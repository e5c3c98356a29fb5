package secure

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/atomicfile"
)

// CA issues certificates for development and tests. Its private key is stored unencrypted, so it is
// not suitable for production.
type CA struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	raw  []byte

	notBefore time.Time // see WithNotBefore
}

// Backdate is how long before it is issued a certificate becomes valid, to tolerate clock skew.
const Backdate = time.Hour

// Pair is a certificate and its private key, in PEM.
type Pair struct{ Cert, Key []byte }

// NewCA creates a self-signed CA with the given lifetime.
func NewCA(name string, life time.Duration) (*CA, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}

	t := template(name, life)
	t.IsCA = true
	t.BasicConstraintsValid = true
	t.MaxPathLenZero = true // no intermediate CA is valid below it
	t.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign

	raw, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(raw)
	return &CA{cert: cert, key: key, raw: raw}, err
}

// LoadCA parses a CA that CA.Pair encoded.
func LoadCA(p Pair) (*CA, error) {
	cert := firstBlock(p.Cert, "CERTIFICATE")
	key := firstBlock(p.Key, "PRIVATE KEY")
	if cert == nil || key == nil {
		return nil, errors.New("no PEM certificate or private key found")
	}

	c, err := x509.ParseCertificate(cert)
	if err != nil {
		return nil, err
	}
	k, err := x509.ParsePKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}

	ec, ok := k.(*ecdsa.PrivateKey)
	if !ok || !c.IsCA || !ec.PublicKey.Equal(c.PublicKey) {
		return nil, errors.New("the certificate and key are not a CA created by holdfast")
	}
	return &CA{cert: c, key: ec, raw: cert}, nil
}

// firstBlock returns the content of the first PEM block of a type, or nil if there is none.
func firstBlock(text []byte, kind string) []byte {
	for b, rest := pem.Decode(text); b != nil; b, rest = pem.Decode(rest) {
		if b.Type == kind {
			return b.Bytes
		}
	}
	return nil
}

// Pair returns the CA's own certificate and key.
func (ca *CA) Pair() (Pair, error) { return encodePair(ca.raw, ca.key) }

// Expires returns the CA's expiry time.
func (ca *CA) Expires() time.Time { return ca.cert.NotAfter }

// WithNotBefore returns a CA that backdates no certificate beyond t, such as the result of Access.RevokedBefore.
func (ca *CA) WithNotBefore(t time.Time) *CA {
	limited := *ca
	limited.notBefore = t
	return &limited
}

// Node issues a certificate for a node that is reachable at the given DNS names or IP addresses. Nodes
// also dial each other, so it is valid for both server and client authentication. The final dot of an absolute name is
// dropped: RFC 5280 does not allow it in a certificate, and Python and Java refuse such a name.
func (ca *CA) Node(name string, hosts []string, life time.Duration) (Pair, error) {
	t := template(name, life)
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, strings.TrimSuffix(h, "."))
		}
	}
	return ca.issue(t)
}

// Client issues a certificate for a client with this identity.
func (ca *CA) Client(name string, life time.Duration) (Pair, error) {
	if err := checkIdentity(name); err != nil {
		return Pair{}, err
	}

	t := template(name, life)
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return ca.issue(t)
}

// issue signs a certificate. Its expiry is capped at the CA's, after which it could not be verified.
func (ca *CA) issue(t *x509.Certificate) (Pair, error) {
	if t.NotBefore.Before(ca.notBefore) {
		t.NotBefore = ca.notBefore
	}
	if t.NotAfter.After(ca.cert.NotAfter) {
		t.NotAfter = ca.cert.NotAfter
	}

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	raw, err := x509.CreateCertificate(rand.Reader, t, ca.cert, key.Public(), ca.key)
	if err != nil {
		return Pair{}, err
	}
	return encodePair(raw, key)
}

// template returns a backdated certificate template. A negative lifetime yields an expired certificate, for tests.
func template(name string, life time.Duration) *x509.Certificate {
	serial, _ := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120)) // never fails
	now := time.Now()
	return &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    now.Add(min(0, life) - Backdate),
		NotAfter:     now.Add(life),
		KeyUsage:     x509.KeyUsageDigitalSignature,
	}
}

func encodePair(cert []byte, key *ecdsa.PrivateKey) (Pair, error) {
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, fmt.Errorf("encode private key: %w", err)
	}
	return Pair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw}),
	}, nil
}

// Save writes the pair to NAME.pem and NAME-key.pem in dir. Only the owner can read the key. Each file
// is replaced atomically and durably, so a reader never sees a partial one.
func (p Pair) Save(dir, name string) (Files, error) {
	f := Files{Cert: filepath.Join(dir, name+".pem"), Key: filepath.Join(dir, name+"-key.pem")}
	if err := atomicfile.Write(f.Key, p.Key, 0o600, -1, -1); err != nil {
		return f, err
	}
	return f, atomicfile.Write(f.Cert, p.Cert, 0o644, -1, -1)
}
