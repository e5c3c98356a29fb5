package quorum

import (
	"strings"
	"testing"
	"time"
)

func TestTolerated(t *testing.T) {
	for _, tc := range []struct {
		nodes, down, cut string
		want             int
	}{
		{"a", "", "", 0},
		{"abc", "", "", 1},
		{"abc", "c", "", 0},
		{"abc", "bc", "", -1},
		{"abc", "", "bc", 1}, // c can still lead b
		{"abc", "", "bc cb", 0},
		{"abcde", "", "bc cb", 2},
		{"abcde", "", "bc cb bd db", 1},
		{"abcde", "e", "bc cb bd db", 0},
	} {
		view := View{}
		for _, node := range tc.nodes {
			view[string(node)] = Voter{Links: map[string]Link{}}
		}
		for _, node := range tc.down {
			view[string(node)] = Voter{Problem: Unreachable}
		}
		for link := range strings.FieldsSeq(tc.cut) {
			view[link[:1]].Links[link[1:]] = Link{Silence: time.Minute}
		}
		if got := view.Tolerated(); got != tc.want {
			t.Errorf("%+v: got %d", tc, got)
		}
	}
}

func TestUndialableLinksLowerOnlyTheReportedTolerance(t *testing.T) {
	for _, tc := range []struct {
		nodes, undialable string
		want              int
	}{
		{"abc", "bc", 0}, // b may have the longer log
		{"abc", "ab ac ba bc ca cb", 0},
		{"abcde", "bc", 2},
		{"abcde", "ea eb ec ed", 1},
		{"abcde", "ae be ce de", 1},
	} {
		view := View{}
		for _, node := range tc.nodes {
			view[string(node)] = Voter{Links: map[string]Link{}}
		}
		for link := range strings.FieldsSeq(tc.undialable) {
			view[link[:1]].Links[link[1:]] = Link{Undialable: true}
		}
		if got := view.Tolerated(); got != tc.want {
			t.Errorf("%+v: got %d", tc, got)
		}
		if !view.Survives(LinkTimeout, "a") {
			t.Errorf("%+v: a planned stop would wait", tc)
		}
	}
}
