package advisory

import "testing"

func TestSessions(t *testing.T) {
	for sessions, want := range map[[3]int]string{
		{16, 16, 0}: "n3",
		{16, 16, 1}: "",
		{16, 0, 0}:  "", // behind a load balancer
		{16, 7, 0}:  "",
		{0, 16, 16}: "", // the leader's clients are a matter for the rule "stranded"
	} {
		var got string
		for _, a := range Find([]Report{
			{Node: "n1", Sessions: sessions[0]},
			{Node: "n2", Sessions: sessions[1], Follows: true},
			{Node: "n3", Sessions: sessions[2], Follows: true},
		}) {
			got += a.Node
		}
		if got != want {
			t.Errorf("%v: a note for %q, want %q", sessions, got, want)
		}
	}
}
