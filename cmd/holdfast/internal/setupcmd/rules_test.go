package setupcmd

import (
	"errors"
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
		err := errors.Join(r.setText(hashes.Replace(text)), r.revoke("a", before), r.setSecrets("a", proofs))
		edited := r.RevokedBefore("a").Equal(before) && slices.Equal(r.Proofs("a"), proofs)
		if err != nil || !edited || !strings.Contains(string(r.text), "# mine") {
			t.Errorf("error %v; the file\n%sbecame\n%s", err, text, r.text)
		}
	}
}
