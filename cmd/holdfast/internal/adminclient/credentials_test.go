package adminclient

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
	"time"
)

func TestAdviceForAnUntrustedCertificate(t *testing.T) {
	outside := func(c x509.Certificate) error { return x509.CertificateInvalidError{Cert: &c, Reason: x509.Expired} }
	for advice, cause := range map[string]error{
		"check --tls-ca":       x509.UnknownAuthorityError{},
		"renew it on the node": outside(x509.Certificate{}),
		"replace the CA":       outside(x509.Certificate{IsCA: true}),
		"this machine's clock": outside(x509.Certificate{NotBefore: time.Now().Add(time.Hour)}),
	} {
		err := ClarifyTransportError(&tls.CertificateVerificationError{Err: cause})
		if !strings.Contains(err.Error(), advice) {
			t.Errorf("%q lacks %q", err, advice)
		}
	}
}
