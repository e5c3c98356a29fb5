package jobindex

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// While jobs come and go, and after a restart, the parts of a list have each job with the prefix once and in order.
func TestListsAreInOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	x := NewIndex()
	for round := range 12 {
		for range 4 * maxBlock {
			apply(x, event{hour, fmt.Sprint(random.IntN(8 * maxBlock)), "a", jobs.Result{Kind: jobs.Failed}})
		}
		if round%3 == 0 {
			x = x.Records().Index()
		}

		forgotten := []string{"1", "5", "77", ""}[round%4] // whole blocks, a part of one, and all
		for key := range x.jobs {
			if strings.HasPrefix(key, forgotten) {
				x.Forget(key, hour)
			}
		}

		for _, prefix := range []string{"", "!", "1", "10", "42", "9", "z"} {
			want := slices.DeleteFunc(slices.Sorted(maps.Keys(x.jobs)), func(key string) bool { return !strings.HasPrefix(key, prefix) })
			limit := 1 + random.IntN(2*maxBlock)
			var got []string
			for after, more := "", true; more; {
				part := x.List(prefix, after, limit, hour)
				for _, j := range part.Jobs {
					got = append(got, j.Key)
				}
				after = part.Next
				more = after != ""
				if len(part.Jobs) > limit || more != (len(got) < len(want)) {
					t.Fatalf("round %d, prefix %q: a part has %d jobs, and continues behind %q", round, prefix, len(part.Jobs), after)
				}
			}
			if !slices.Equal(got, want) {
				t.Fatalf("round %d, prefix %q: the list has %q, want %q", round, prefix, got, want)
			}
		}
	}
}
