package tcp

import (
	"strings"
	"testing"
)

func TestNormalizeEndpoint(t *testing.T) {
	for in, want := range map[string]string{
		"10.0.0.1:1":           "10.0.0.1:1",
		"10.0.0.1":             "10.0.0.1:7422",
		" \tn1.test:9\r\n":     "n1.test:9",
		"tcp://n1.test":        "n1.test:7422",
		"TCP://N1.test:9/":     "N1.test:9",
		"n1.test:9/":           "n1.test:9",
		"n1.test/":             "n1.test:7422",
		"[::1]/":               "[::1]:7422",
		"compose_n1_1":         "compose_n1_1:7422",
		"n1.test.":             "n1.test.:7422",
		"123456789012":         "123456789012:7422", // a container ID
		":9":                   ":9",
		"n1.test:https":        "n1.test:https",
		"::1":                  "[::1]:7422",
		"[::1]":                "[::1]:7422",
		"tcp://[::1]:9":        "[::1]:9",
		"2001:db8::7420":       "[2001:db8::7420]:7422",
		"2001:db8::1:2":        "[2001:db8::1:2]:7422",
		"fe80::1%eth0":         "[fe80::1%eth0]:7422",
		"[2001:db8::1:7420]":   "[2001:db8::1:7420]:7422",
		"1:2:3:4:5:6:7:8000":   "[1:2:3:4:5:6:7:8000]:7422",
		"[fe80::1%eth0]:65535": "[fe80::1%eth0]:65535",
	} {
		if got, err := NormalizeEndpoint(in, DefaultAdminPort); got != want || err != nil {
			t.Errorf("%q: got %q, %v; want %q", in, got, err, want)
		}
		if got, err := NormalizeEndpoint(want, DefaultClientPort); got != want || err != nil {
			t.Errorf("%q is not stable: got %q, %v", want, got, err)
		}
	}
}

func TestNormalizeEndpointNamesTheCause(t *testing.T) {
	for in, want := range map[string]string{
		" ":                       "empty",
		"/":                       "empty",
		"tcp://":                  "empty",
		"[]":                      `'['`,
		"http://n1:7420":          `"http://" is not supported`,
		"n1:7420/locks":           "path",
		"n1:7420,n2:7420":         "single address",
		"n1 n2":                   "single address",
		"n1:":                     "1 to 65535",
		"n1:0":                    "1 to 65535",
		"n1:-1":                   "1 to 65535",
		"n1:74200":                "1 to 65535",
		"n1:742o":                 "1 to 65535",
		"n1:7420:7420":            "too many colons",
		"10.0.0.1:7420:7420":      "too many colons",
		"[::1:7420":               "unmatched brackets",
		"::1:7420":                "[::1]:7420 or [::1:7420]",
		"::1:17420":               "[::1]:17420",
		"[::g]:7420":              "not an IP address",
		"10.0.0.256":              "not an IP address",
		"10.0.0.1.7420":           "not an IP address",
		"7420":                    "not a host",
		"n1=10.0.0.1:7420":        `'='`,
		"n1!":                     `'!'`,
		"n1\u200b":                `'\u200b'`,
		"n1..test":                "each part",
		"--wait":                  "hyphen",
		strings.Repeat("a", 64):   "each part",
		strings.Repeat("a.", 128): "253",
	} {
		if got, err := NormalizeEndpoint(in, DefaultClientPort); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %q, %v; want an error with %q", in, got, err, want)
		}
	}
}

func TestNormalizeEndpointOmitsAPassword(t *testing.T) {
	for _, in := range []string{"PASSWORD@n1", "user:PASSWORD@n1", "tcp://user:@PASSWORD@n1"} {
		_, err := NormalizeEndpoint(in, DefaultClientPort)
		if err == nil || !strings.HasPrefix(err.Error(), `"...@n1"`) || strings.Contains(err.Error(), "PASSWORD") {
			t.Errorf("%q: got %v", in, err)
		}
	}
}
