package clientconf_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
)

// files is the content of a CA bundle, a certificate chain and a key.
type files [3][]byte

const ca, cert, key = 0, 1, 2

func newFiles(t *testing.T) files {
	var pairs [3]secure.Pair // the client does not verify its own chain, so any certificates do
	for i := range pairs {
		authority, err := secure.NewCA("test", time.Hour)
		if err == nil {
			pairs[i], err = authority.Pair()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return files{slices.Concat(pairs[1].Cert, pairs[2].Cert), slices.Concat(pairs[0].Cert, pairs[1].Cert), pairs[0].Key}
}

// save writes the files, or deletes those that are nil.
func (f files) save(t *testing.T, dir string) (caFile, certFile, keyFile string) {
	for i, text := range f {
		err := os.RemoveAll(pathOf(dir, i))
		if text != nil {
			err = os.WriteFile(pathOf(dir, i), text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return pathOf(dir, ca), pathOf(dir, cert), pathOf(dir, key)
}

func pathOf(dir string, file int) string {
	return filepath.Join(dir, []string{"ca.pem", "cert.pem", "key.pem"}[file])
}

// wantConfig checks from which files conf has its CAs, and from which its certificate.
func wantConfig(t *testing.T, conf *tls.Config, rootsFrom, pairFrom files) {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(rootsFrom[ca])
	if !conf.RootCAs.Equal(roots) {
		t.Error("the wrong CAs are trusted")
	}
	want, _ := tls.X509KeyPair(pairFrom[cert], pairFrom[key])
	if got, err := conf.GetClientCertificate(nil); err != nil || !slices.EqualFunc(got.Certificate, want.Certificate, bytes.Equal) {
		t.Errorf("the wrong certificate is presented: %v", err)
	}
}

// A renewal of all files goes wrong for one of them, and is then repaired. That happens twice.
func TestLastValidFiles(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"deleted":            func([]byte) []byte { return nil },
		"empty":              func([]byte) []byte { return []byte{} },
		"an error page":      func([]byte) []byte { return []byte("<h1>502</h1>") },
		"cut early":          func(b []byte) []byte { return b[:100] },
		"cut late":           func(b []byte) []byte { return b[:len(b)-100] },
		"cut in the trailer": func(b []byte) []byte { return b[:len(b)-3] },
		"another key":        func([]byte) []byte { return newFiles(t)[key] },
	} {
		for file := range 3 {
			t.Run(name+"/"+pathOf("", file), func(t *testing.T) {
				dir, old := t.TempDir(), newFiles(t)
				followed, err := clientconf.FollowTLS(old.save(t, dir))
				if err != nil {
					t.Fatal(err)
				}
				for range 2 {
					renewed := newFiles(t)
					broken := renewed
					broken[file] = damage(broken[file])
					broken.save(t, dir)
					var warnings []string
					for range 3 {
						conf, err := followed.Config()
						if kept, ok := errors.AsType[*clientconf.KeptFiles](err); ok {
							kept.WarnOnce(func(text string) { warnings = append(warnings, text) })
						}
						if file == ca {
							wantConfig(t, conf, old, renewed)
						} else {
							wantConfig(t, conf, renewed, old)
						}
					}
					if len(warnings) != 1 || !strings.Contains(warnings[0], pathOf(dir, file)) {
						t.Errorf("warnings: %q", warnings)
					}

					renewed.save(t, dir)
					conf, err := followed.Config()
					if err != nil {
						t.Error(err)
					}
					wantConfig(t, conf, renewed, renewed)
					old = renewed
				}
			})
		}
	}
}

// The parser would accept each of these bundles, without one of its two CAs.
func TestDamagedBundleLosesNoCA(t *testing.T) {
	whole := newFiles(t)
	bundle := string(whole[ca])
	second := strings.LastIndex(bundle, "-----BEGIN")
	var damaged []string
	for end := second + 1; end < len(bundle)-1; end++ {
		damaged = append(damaged, bundle[:end])
	}
	start := 0
	for line := range strings.Lines(bundle) {
		if !strings.HasPrefix(line, "-----BEGIN") { // without that line, the block is a comment
			damaged = append(damaged, bundle[:start]+bundle[start+len(line):], bundle[:start]+"!"+bundle[start+1:])
		}
		start += len(line)
	}
	damaged = append(damaged, bundle[:100]+bundle[second:], bundle[:100]+"\n"+bundle[second:])
	tooLong := bundle[:100] + "AAAA" + bundle[100:]
	noSequence := strings.Replace(bundle, "\nM", "\nB", 1)
	damaged = append(damaged, tooLong, noSequence)

	dir := t.TempDir()
	followed, err := clientconf.FollowTLS(whole.save(t, dir))
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range damaged {
		if err := os.WriteFile(pathOf(dir, ca), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		conf, err := followed.Config()
		if err == nil {
			t.Fatalf("accepted:\n%s", text)
		}
		wantConfig(t, conf, whole, whole)
	}
}

func TestUntidyFilesTakeEffect(t *testing.T) {
	const stub = "-----BEGIN CERTIFICATE-----\nMIIB"
	for name, ends := range map[string][2]string{
		"no final newline":         {"\n", ""},
		"a block is commented out": {"\n", "\n# " + stub},
		"a note at the end":        {"\n", "  \nrenewed on Monday\n"},
		"a rule at the end":        {"\n", "\n-----\n"},
		"a block of another type":  {"\n", "\n-----BEGIN X509 CRL-----\nMIIB\n-----END X509 CRL-----\n"},
		"DER that Go cannot use":   {"\n", "\n-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----\n"},
		"truncated from the start": {"\n" + stub, "\n" + stub},
	} {
		t.Run(name, func(t *testing.T) {
			dir, old, renewed := t.TempDir(), newFiles(t), newFiles(t)
			for i := range old {
				old[i] = append(bytes.TrimSpace(old[i]), ends[0]...)
				renewed[i] = append(bytes.TrimSpace(renewed[i]), ends[1]...)
			}
			followed, err := clientconf.FollowTLS(old.save(t, dir))
			if err != nil {
				t.Fatal(err)
			}
			renewed.save(t, dir)
			conf, err := followed.Config()
			if err != nil {
				t.Error(err)
			}
			wantConfig(t, conf, renewed, renewed)
		})
	}
}

func TestSharedConfigKeepsItsCertificate(t *testing.T) {
	dir, old, renewed := t.TempDir(), newFiles(t), newFiles(t)
	conf, err := clientconf.TLS(old.save(t, dir))
	if err != nil {
		t.Fatal(err)
	}
	files{}.save(t, dir)
	wantConfig(t, conf, old, old)
	renewed.save(t, dir)
	wantConfig(t, conf, old, renewed)
}

func TestEncryptedKeyIsNamed(t *testing.T) {
	for _, block := range []pem.Block{
		{Type: "ENCRYPTED PRIVATE KEY"},
		{Type: "EC PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-256-CBC,00"}},
	} {
		f := newFiles(t)
		block.Bytes = []byte("ciphertext")
		f[key] = pem.EncodeToMemory(&block)
		_, err := clientconf.FollowTLS(f.save(t, t.TempDir()))
		if err == nil || !strings.Contains(err.Error(), "key is encrypted") || !strings.Contains(err.Error(), "openssl pkey") {
			t.Errorf("%s: %v", block.Type, err)
		}
	}
}
