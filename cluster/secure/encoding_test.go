package secure

import (
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// resave rewrites ASCII files in another encoding.
func resave(t *testing.T, encode func(string) string, paths ...string) {
	t.Helper()
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, []byte(encode(string(text))), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestFilesSavedOnWindows(t *testing.T) {
	crlf := func(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") }
	for name, encode := range map[string]func(string) string{
		"byte-order mark": func(text string) string { return "\ufeff" + crlf(text) },
		"UTF-16": func(text string) string {
			return "\xff\xfe" + strings.Join(strings.Split(crlf(text), ""), "\x00") + "\x00"
		},
	} {
		bubble.RunSub(t, name, func(t *testing.T) {
			fx := newFixture(t)
			node := fx.save("node", fx.must(fx.ca.Node("n1", []string{"127.0.0.1"}, time.Hour)))
			caller := fx.save("a", fx.must(fx.ca.Client("a", time.Hour)))
			rules, proof := filepath.Join(fx.dir, "rules.yaml"), ProofOf([]byte("s"))
			if err := os.WriteFile(rules, []byte("clients:\n  a:\n    acquire: jobs/\n    secrets: "+proof.String()+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			resave(t, encode, node.CA, node.Cert, node.Key, caller.Cert, caller.Key, rules)

			port, errPort := fx.reloader.Port("client", node, Required, tls.VersionTLS13)
			conf, errCaller := Caller(caller)
			access, errAccess := fx.reloader.Access(rules)
			if err := errors.Join(errPort, errCaller, errAccess); err != nil {
				t.Fatal(err)
			}
			addr, handshakes := fx.serve(port)
			conf.ServerName = "127.0.0.1"
			if err := errors.Join(echo(connect(t, addr, conf)), <-handshakes); err != nil {
				t.Error(err)
			}
			if access.Who(proof) != "a" || !access.May("a", Acquire, []byte("jobs/1")) || access.May("a", Acquire, []byte("other")) {
				t.Error("single strings were not read as lists of one")
			}
		})
	}
}

// A CA file that decodes to nothing must not be taken for no CA, which would admit every client.
func TestUnusableCAFileIsRejected(t *testing.T) {
	for content, want := range map[string]string{"": "no certificate", "\ufeff": "no certificate", "\xff\xfe": "no certificate", "\x30\x82\x01\x00": "not PEM"} {
		fx := newFixture(t)
		node := fx.save("node", fx.must(fx.ca.Node("n1", nil, time.Hour)))
		resave(t, func(string) string { return content }, node.CA)
		if _, err := fx.reloader.Port("client", node, Required, tls.VersionTLS13); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want an error with %q", content, err, want)
		}
	}
}
