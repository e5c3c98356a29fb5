package command

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/admin"
)

func TestJoinAcceptsEveryAddressForm(t *testing.T) {
	sent := make(chan string, 1)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			var c admin.Change
			_ = json.NewDecoder(r.Body).Decode(&c)
			sent <- c.Addr
		}
		fmt.Fprint(w, `{"role": "leader", "cluster": "c", "members": [{"node": "n4", "voter": true}]}`)
	}))
	defer srv.Close()
	for verb, done := range map[string]string{"add": "added n4 ", "replace": "replaced n4;"} {
		for addr, want := range map[string]string{"h:9": "h:9", "h": "h:7421", "tcp://h:9": "h:9", "::1": "[::1]:7421", "": ""} {
			var out bytes.Buffer
			code := Run(t.Context(), []string{"member", verb, "n4", addr, "--admin-endpoints", srv.URL}, nil, Streams{Out: &out, Err: &out})
			if code != ExitOK || !strings.HasPrefix(out.String(), done) {
				t.Fatalf("%s %q: exit code %d: %s", verb, addr, code, &out)
			}
			if got := <-sent; got != want {
				t.Errorf("%s %q: sent %q, want %q", verb, addr, got, want)
			}
		}
	}
}

func TestProgressCountsEntries(t *testing.T) {
	for lag, want := range map[uint64]string{1: " 1 entry behind", 2: " 2 entries behind"} {
		if got := progress(admin.Members{CommitIndex: 9}, admin.MemberState{Lag: lag}); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
