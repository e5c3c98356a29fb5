package origin

import (
	"fmt"
	"strings"
	"testing"
)

// Members hear of each other's records in any order and any number of times.
func TestMembersAgree(t *testing.T) {
	var many Origin
	for i := range maxAncestors {
		many = many.Merge(Origin{Ancestors: fmt.Sprint("m", i)})
	}
	records := []Origin{{}, Empty(), Cluster{ID: "a"}.Recovered(), Cluster{ID: "z", Origin: Empty()}.Inheritance(), many}
	for _, a := range records {
		for _, b := range records {
			for _, c := range records {
				one := a.Merge(b).Merge(c)
				other := c.Merge(b).Merge(a).Merge(b)
				if one != other {
					t.Errorf("%v and %v differ", one, other)
				}
			}
		}
	}
}

func TestOverflowMakesNoStranger(t *testing.T) {
	first := Cluster{ID: "z", Origin: Empty()}
	latest := first
	for i := range maxAncestors + 10 {
		latest = Cluster{ID: fmt.Sprint(i), Origin: latest.Recovered()}
		if latest.IsStrangerTo(first) {
			t.Fatalf("recovery %d is a stranger to its ancestor", i)
		}
	}
	if listed := len(strings.Fields(latest.Origin.Ancestors)); listed != maxAncestors {
		t.Errorf("%d ancestors are listed", listed)
	}
}
