package shards

import (
	"context"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/client"
)

func TestEveryFieldIsRequired(t *testing.T) {
	serve := func(context.Context, int, uint64) error { return nil }
	for field, omit := range map[string]func(*Worker){
		"Client": func(w *Worker) { w.Client = nil },
		"Group":  func(w *Worker) { w.Group = "" },
		"Name":   func(w *Worker) { w.Name = "" },
		"Shards": func(w *Worker) { w.Shards = 0 },
		"Serve":  func(w *Worker) { w.Serve = nil },
	} {
		w := &Worker{Client: new(client.Client), Group: "g", Name: "a", Shards: 1, Serve: serve}
		omit(w)
		err := w.Run(t.Context())
		if err == nil || !strings.Contains(err.Error(), field+" is") {
			t.Errorf("got %v, want an error about %s", err, field)
		}
	}
}

// During a rolling update, workers of different releases must compute the same assignment.
func TestAssignmentIsStable(t *testing.T) {
	members := []client.Holder{{Value: "c"}, {Value: "a"}, {Value: "b"}}
	for shard, want := range "acbacbaaaacbcbbcabbbbbcb" {
		if got := assignee(shard, members); got != string(want) {
			t.Errorf("shard %d goes to %s, want %c", shard, got, want)
		}
	}
}
