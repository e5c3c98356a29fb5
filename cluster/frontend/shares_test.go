package frontend

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestVictimIsOfTheIdentityWithTheMostSessions(t *testing.T) {
	pools := sessionPools{}
	counts := map[string]int{}
	var sessions [40]*session
	random := rand.New(rand.NewPCG(1, 1))
	for step := range 2000 {
		identity := fmt.Sprint(random.IntN(10))
		i := random.IntN(len(sessions))
		if s := sessions[i]; s != nil {
			pools.remove(s)
			pools.remove(s)
			counts[s.pooledAs]--
			sessions[i] = nil
		} else {
			sessions[i] = &session{addr: "10.0.0.1:1"}
			pools.add(sessions[i], identity)
			counts[identity]++
		}
		most := slices.Max(slices.Collect(maps.Values(counts)))
		for _, p := range pools {
			victim := p.victim(identity)
			hasShare := counts[identity]+1 >= most
			if hasShare != (victim == nil) || (victim != nil && counts[victim.pooledAs] != most) {
				t.Fatalf("step %d: wrong victim for identity %s among %v", step, identity, counts)
			}
			if len(p.bySize) != len(p.byIdentity) {
				t.Fatalf("step %d: %d shares for %d identities", step, len(p.bySize), len(p.byIdentity))
			}
		}
	}
}
