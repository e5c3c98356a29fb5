package httpapi

import (
	"bytes"
	"encoding/json"
	"net/http"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

// A body that a route accepts names the same key for another JSON parser, and is a valid request of the wire protocol.
func FuzzBody(f *testing.F) {
	for _, body := range []string{
		`{"key":"jobs/report","wait":"1m30s","lease":15,"limit":"4","value":"v","label":"l"}`,
		`{"key":"k","token":"18446744073709551615","lease":1.5e1}`,
		`{"key":"k","token":1,"delay":"2 min"}`,
		"\ufeff" + `{"key":"\ud83d\ude00","shared":true,"wait":null}`,
		`{"key":"\ud83d"}`,
		`{"key":"a","key":"b"}`,
		`{"key":"a\nb"}`,
		`{"key":"k","lease":"25h"}`,
		`{"key":"k","shared":[],"limit":{},"wait":1e999}`,
		`{"key":"k","once":"10m","limit":1}`,
		`{"key":"k","token":1,"result":"succeeded","once":600}`,
		`{"key":"k","token":1,"result":["failed"]}`,
		`[]`,
	} {
		f.Add([]byte(body))
	}

	f.Fuzz(func(t *testing.T, body []byte) {
		for _, rt := range routes {
			if rt.method != http.MethodPost {
				continue
			}
			values, err := parseObject(body, rt.fields)
			if err != nil {
				continue
			}
			parsed := &fields{values: values}
			req := rt.request(parsed)
			if parsed.err != nil {
				continue
			}

			var plain struct{ Key string }
			must(t, json.Unmarshal(bytes.TrimPrefix(body, []byte("\ufeff")), &plain))
			if string(req.Text) != plain.Key {
				t.Errorf("%s: key %q, want %q", rt.path, req.Text, plain.Key)
			}
			req.Owner = 1
			if _, err := wire.AppendRequest(nil, req); err != nil {
				t.Errorf("%s: %v", rt.path, err)
			}
		}
	})
}
