package secure

import (
	"bytes"
	"fmt"
	"testing"
)

func TestEachSecretIdentifiesOnlyItsOwner(t *testing.T) {
	t.Parallel()
	const identities = 100
	a := rulesOfSize(t, identities)
	for i := range identities {
		proof := ProofOf(fmt.Append(nil, "secret", i))
		if got, want := a.Who(proof), fmt.Sprint("app", i); got != want {
			t.Errorf("the secret of %s identifies %q", want, got)
		}

		proof[i%len(proof)] ^= 1
		if got := a.Who(proof); got != "" {
			t.Errorf("a hash that differs in byte %d identifies %q", i%len(proof), got)
		}
	}
}

func TestLookupsDoNotAllocate(t *testing.T) {
	a := rulesOfSize(t, 100)
	proof := ProofOf([]byte("secret0"))
	longKey := append([]byte("tenants/00007/"), bytes.Repeat([]byte("x"), 400)...)

	allocs := testing.AllocsPerRun(100, func() {
		if !a.May(a.Who(proof), Acquire, longKey) {
			t.Fatal("denied")
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}
