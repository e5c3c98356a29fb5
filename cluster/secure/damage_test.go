package secure

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// wantLogged checks the log since the previous call.
func (fx *fixture) wantLogged(texts ...string) {
	fx.t.Helper()
	for _, text := range texts {
		if !strings.Contains(fx.log.String(), text) {
			fx.t.Errorf("the log lacks %q:\n%s", text, &fx.log)
		}
	}
	fx.log.Reset()
}

func TestDamagedBundleKeepsTheIntactOne(t *testing.T) {
	for _, port := range []string{"client", "peer", "admin"} {
		for _, keyIsBroken := range []bool{false, true} {
			t.Run(fmt.Sprint(port, ",keyIsBroken=", keyIsBroken), func(t *testing.T) {
				bubble.Run(t, func(t *testing.T) {
					fx := newFixture(t)
					spare := fx.must(fx.newCA().Pair()).Cert
					used := fx.must(fx.ca.Pair()).Cert
					pair := fx.peerPair(fx.ca, peerHost)
					p, err := fx.reloader.Port(port, fx.save("node", pair), Required, tls.VersionTLS13)
					if err != nil {
						t.Fatal(err)
					}
					intact := p.current.Load()

					if keyIsBroken {
						fx.save("node", Pair{Cert: pair.Cert})
					}
					for name, bundle := range map[string][]byte{
						"cut in the first line": slices.Concat(spare, used[:5]),
						"cut in the body":       slices.Concat(spare, used[:200]),
						"cut in the last line":  slices.Concat(spare, used[:len(used)-3]),
						"cut before another CA": slices.Concat(used[:200], []byte("\n"), spare),
						"a line is missing":     slices.Concat(spare, used[:200], used[265:]),
					} {
						fx.save("ca", Pair{Cert: bundle})
						fx.wantInUse(p, pair, 1)
						fx.wantLogged("the previous version stays in use")
						if p.current.Load() != intact {
							t.Fatalf("%s: the bundle is in use", name)
						}
					}

					fx.save("node", pair)
					fx.save("ca", Pair{Cert: slices.Concat(spare, used[:100])})
					fx.wantInUse(p, pair, 1)
					fx.wantLogged("ca.pem has a PEM block that is cut off")

					// Neither a comment nor a missing final newline is damage.
					fx.save("ca", Pair{Cert: slices.Concat(spare, []byte("# in use\n"), used[:len(used)-1])})
					fx.wantInUse(p, pair, 0)
				})
			})
		}
	}
}

func TestBundleThatIsDamagedFromTheStart(t *testing.T) {
	fx := newFixture(t)
	used := fx.must(fx.ca.Pair()).Cert
	damaged := Pair{Cert: slices.Concat(used, used[:200])}
	fx.save("ca", damaged)
	p := fx.peerPort(fx.peerPair(fx.ca, peerHost))
	fx.wantLogged("ignoring a PEM block")

	renewed := fx.peerPair(fx.ca, peerHost)
	fx.save("node", renewed)
	fx.wantInUse(p, renewed, 0)

	// A repair counts even beside a broken key.
	fx.save("node", Pair{})
	fx.trust(fx.ca)
	fx.wantInUse(p, renewed, 1)
	fx.save("node", renewed)
	fx.save("ca", damaged)
	fx.wantInUse(p, renewed, 1)
}

func TestDamagedChainKeepsTheIntactOne(t *testing.T) {
	fx := newFixture(t)
	old := fx.peerPair(fx.ca, peerHost)
	p := fx.peerPort(old)

	renewed := fx.peerPair(fx.ca, peerHost)
	issuer := fx.must(fx.ca.Pair()).Cert
	fx.save("node", Pair{Cert: slices.Concat(renewed.Cert, issuer[:200]), Key: renewed.Key})
	fx.trust(fx.ca, fx.newCA())
	fx.wantInUse(p, old, 1)
	fx.wantInUse(p, old, 1) // also after the CA file has been loaded by itself
	fx.wantLogged("node.pem has a PEM block that is cut off", "the previous certificate and key stay in use")

	fx.save("node", renewed)
	fx.wantInUse(p, renewed, 0)
	fx.trust()
	fx.wantInUse(p, renewed, 1)
	fx.wantLogged("the previous version stays in use")
}

func TestCertificateIsRenewedBesideADamagedBundle(t *testing.T) {
	fx := newFixture(t)
	p := fx.peerPort(fx.peerPair(fx.ca, peerHost))
	fx.save("ca", Pair{Cert: fx.must(fx.ca.Pair()).Cert[:200]})

	renewed := fx.peerPair(fx.ca, peerHost)
	fx.save("node", renewed)
	fx.wantInUse(p, renewed, 1)
	fx.wantLogged("the previous CA file stays in use")

	fx.save("node", fx.peerPair(fx.newCA(), peerHost)) // the kept bundle lacks its CA
	fx.wantInUse(p, renewed, 1)
}
