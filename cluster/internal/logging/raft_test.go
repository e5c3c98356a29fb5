package logging

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestRaftFieldsAreDistinctScalars(t *testing.T) {
	for want, args := range map[string][]any{
		`"raft_time":1000000000,"raft_node":"n2"`: {"time", time.Second, "node", "n2"},
		`"peer":"{ID:n2}"`:                        {"peer", struct{ ID string }{"n2"}},
		`"id":"7","raft_id":"n2"`:                 {"id", 7, "id", "n2"},
		`"term":3,"error":"no"`:                   {"term", uint64(3), "error", errors.New("no")},
		`"done":"5%"`:                             {"done", hclog.Fmt("%d%%", 5)},
		`"EXTRA_VALUE_AT_END":"no"`:               {errors.New("no")},
	} {
		var out strings.Builder
		NewRaftLogger(slog.New(slog.NewJSONHandler(&out, nil)).With("node", "n1")).Error("failed", args...)
		if !strings.HasSuffix(out.String(), `"msg":"raft: failed","node":"n1",`+want+"}\n") {
			t.Errorf("got %s, want the fields %s", &out, want)
		}
	}
}

func TestOnePeerDoesNotHideAnother(t *testing.T) {
	var out strings.Builder
	log := NewRaftLogger(slog.New(slog.NewTextHandler(&out, nil)))
	log.Error("failed", "peer", "n2")
	log.Error("failed", "peer", "n3")
	if strings.Count(out.String(), "\n") != 2 {
		t.Errorf("want two lines:\n%s", &out)
	}
}
