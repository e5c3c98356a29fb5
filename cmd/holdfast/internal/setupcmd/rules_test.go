package setupcmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

func TestRulesAreEditedInAnyStyle(t *testing.T) {
	hash := func(secret string) string { return secure.ProofOf([]byte(secret)).String() }
	hashes := strings.NewReplacer("ONE", hash("1"), "TWO", hash("2"), "UPPER", strings.ToUpper(hash("1")))
	proofs, before := []secure.Proof{secure.ProofOf([]byte("new"))}, time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	const plain = "clients:\n  a: {secrets: 'ONE'} # mine\n"
	for _, text := range []string{
		plain,
		"clients:\n    a:\n        secrets:\n        - ONE # mine\n        - TWO\n",
		"clients:\n  a: {secrets: ['UPPER']} # mine\n",
		"clients:\n  b: &all {query: '*'}\n  a:\n    <<: *all\n    secrets: ['ONE', 'TWO'] # mine\n",
		"# mine\n{\"clients\": {\"a\": {\"secrets\": [\"ONE\"]}}}\n",
		"revoked-certificates:\n" + plain,
		"revoked-certificates: {}\n" + plain,
		"revoked-certificates: {zoë: 2020-01-01, a: 2020-01-01}\n" + plain,
		plain + "revoked-certificates:\n    A: 2020-01-01\n",
	} {
		r := new(rules)
		err := errors.Join(r.setText(hashes.Replace(text)), r.revoke(map[string]time.Time{"a": before}), r.setSecrets(map[string][]secure.Proof{"a": proofs}))
		edited := r.RevokedBefore("a").Equal(before) && slices.Equal(r.Proofs("a"), proofs)
		if err != nil || !edited || !strings.Contains(string(r.text), "# mine") {
			t.Errorf("error %v; the file\n%sbecame\n%s", err, text, r.text)
		}
	}
}

func TestSeveralEditsAtOnce(t *testing.T) {
	proof := func(secret string) secure.Proof { return secure.ProofOf([]byte(secret)) }
	r := new(rules)
	text := fmt.Sprintf("clients: {a: {secrets: %q}, b: {secrets: [%q, %q]}, c: {secrets: %q}}\n", proof("1"), proof("2"), proof("3"), proof("4")) +
		"revoked-certificates: {a: 2020-01-01, kept: 2020-01-01, b: 2020-01-01}\n"
	year := func(n int) time.Time { return time.Date(n, 1, 1, 0, 0, 0, 0, time.UTC) }
	before := map[string]time.Time{"a": year(2031), "b": year(2032), "c": year(2033), "d": year(2034)}
	proofs := map[string][]secure.Proof{"a": {proof("5")}, "b": {proof("6")}, "c": {proof("7")}}
	if err := errors.Join(r.setText(text), r.revoke(before), r.setSecrets(proofs)); err != nil {
		t.Fatal(err)
	}

	before["kept"] = year(2020)
	for name := range before {
		if !r.RevokedBefore(name).Equal(before[name]) || !slices.Equal(r.Proofs(name), proofs[name]) {
			t.Errorf("%s is wrong in\n%s", name, r.text)
		}
	}
}
