package adminclient

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func TestRejectionByAnOlderNode(t *testing.T) {
	for stale := range 2 {
		routes := http.NewServeMux()
		routes.HandleFunc("/metrics", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, "# TYPE holdfast_security_files_stale gauge\nholdfast_security_files_stale %d\n", stale)
		})
		node := httptest.NewServer(routes)
		t.Cleanup(node.Close)
		statuses := []NodeStatus{{Endpoint: node.URL, Status: &adminapi.Status{Node: "n1"}}}
		new(Client).AddSettings(t.Context(), statuses, time.Minute)
		if got := statuses[0].RejectedFiles; len(got) != stale {
			t.Errorf("with %d stale files, the status has %v", stale, got)
		}
	}
}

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
