package command

import (
	"net/http/httptrace"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestNormalizeAdminEndpoint(t *testing.T) {
	for in, want := range map[string]string{
		"n1":                      "http://n1:7422",
		"tcp://n1":                "http://n1:7422",
		"n1:9/":                   "http://n1:9",
		"proxy:9/holdfast":        "http://proxy:9/holdfast",
		"::1":                     "http://[::1]:7422",
		"fe80::1%eth0":            "http://[fe80::1%25eth0]:7422",
		"https://proxy/holdfast/": "https://proxy/holdfast",
		"n1:99999":                "",
		"n1:http":                 "",
		"n1 n2":                   "",
		"http://n1:0":             "",
		"http://":                 "",
		"unix:///run/holdfast":    "",
	} {
		addr, err := normalizeAdminEndpoint(in)
		if want == "" {
			if err == nil || !strings.Contains(err.Error(), "not a valid") {
				t.Errorf("%q: got %q, %v; want an error", in, addr, err)
			}
		} else if got := adminURL("http://", addr); err != nil || got != want {
			t.Errorf("%q: got %q, %v; want %q", in, got, err, want)
		}
	}
}

func TestResponseTimeoutExcludesTheLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ctx, cancel := withResponseTimeout(t.Context(), 2*time.Second)
		defer cancel()
		trace := httptrace.ContextClientTrace(ctx)
		trace.DNSStart(httptrace.DNSStartInfo{})
		time.AfterFunc(5*time.Second, func() { trace.DNSDone(httptrace.DNSDoneInfo{}) })
		<-ctx.Done()
		if took := time.Since(start); took != 7*time.Second {
			t.Errorf("timed out after %v, want 7s", took)
		}
	})
}
