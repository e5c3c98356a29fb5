package admin

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func TestBadRequests(t *testing.T) {
	s := newSite(t)
	for _, c := range []struct {
		method, target string
		code           int
		want           string
	}{
		{"POST", "/v1/status", 405, `method \"POST\" is not allowed`},
		{"DELETE", "/v1/locks", 405, "use GET, HEAD"},
		{"GET", "/v1/members/add", 405, "use POST"},
		{"GET", "/none", 404, "/v1/status"},
		{"GET", "/?prefix=%ff", 400, "prefix must be UTF-8"},
		{"GET", "/v1/lock", 404, "/v1/locks"},
		{"GET", "/v1/locks?limit=0", 400, "from 1 to 10000"},
		{"GET", "/v1/locks?limit=10001", 400, "from 1 to 10000"},
		{"GET", "/v1/locks?limit=", 400, "from 1 to 10000"},
		{"GET", "/v1/locks?limit=ten", 400, `limit is \"ten\"`},
		{"GET", "/v1/locks?lmit=10", 400, "valid parameters are prefix, after, after_token, limit"},
		{"GET", "/v1/locks?limit=1&limit=2", 400, "pass it once"},
		{"GET", "/v1/locks?prefix=%ff", 400, "prefix must be UTF-8"},
		{"GET", "/v1/locks?after=" + strings.Repeat("k", 513), 400, "at most 512 bytes"},
		{"GET", "/v1/locks?a;b", 400, "malformed"},
		{"GET", "/v1/status?x=" + strings.Repeat("k", 3000), 400, "takes none"},
	} {
		code, body, header := s.do(c.method, c.target)
		var f adminapi.ErrorBody
		if err := json.Unmarshal([]byte(body), &f); err != nil || f.Error == "" {
			t.Errorf("%s %s: not a JSON error: %q", c.method, c.target, body)
		}
		if code != c.code || !strings.Contains(body, c.want) || len(body) > 600 {
			t.Errorf("%s %.40s: %d %q, want %d and %q", c.method, c.target, code, body, c.code, c.want)
		}
		if code == 405 && header.Get("Allow") != map[bool]string{true: "POST", false: "GET, HEAD"}[strings.HasSuffix(c.target, "/add")] {
			t.Errorf("Allow: %q", header.Get("Allow"))
		}
	}
}

func TestNewNamesMissingConfigFields(t *testing.T) {
	s := newSite(t)
	for name, spoil := range map[string]func(*Config){
		"Node":     func(c *Config) { c.Node = nil },
		"Clients":  func(c *Config) { c.Clients = nil },
		"Monitor":  func(c *Config) { c.Monitor = nil },
		"Locks":    func(c *Config) { c.Locks = nil },
		"Registry": func(c *Config) { c.Registry = nil },
		"register": func(*Config) {}, // the metric names are already registered
	} {
		cfg := s.srv.h.cfg
		spoil(&cfg)
		if _, err := New(cfg); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
