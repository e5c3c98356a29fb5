package secure

import (
	"math"
	"strings"
	"testing"
	"time"
)

func TestQuotasInheritTheDefault(t *testing.T) {
	var a Access
	err := a.load([][]byte{[]byte(`
default-quota: {grants: &n 10_000, bytes: 16 MiB, lease: 10m}
clients:
  plain: {acquire: a/}
  big: {quota: {grants: 1e+06, bytes: Unlimited, waiters: *n}}
  brief: {quota: {waiters: 0, lease: 30, sessions: 5}}
`)})
	if err != nil {
		t.Fatal(err)
	}
	for identity, want := range map[string]Quota{
		"plain": {10_000, 16 << 20, math.MaxInt, 10 * time.Minute, math.MaxInt},
		"big":   {1_000_000, math.MaxInt, 10_000, 10 * time.Minute, math.MaxInt},
		"brief": {10_000, 16 << 20, 0, 30 * time.Second, 5},
	} {
		if got := a.Quota(identity); got != want {
			t.Errorf("%s: %+v, want %+v", identity, got, want)
		}
	}
}

func TestInvalidQuotas(t *testing.T) {
	for quota, want := range map[string]string{
		"{grants: -1}": "grants must be", "{grants: 1.5}": "grants must be", "{grants: }": "grants must be", "{grants: [1]}": "grants must be",
		"{waiters: hf_secret}": "waiters must be", "{bytes: 5%}": "bytes must be", "{lease: 0}": "lease must be", "{locks: 1}": "locks not found",
	} {
		for _, text := range []string{"clients: {a: {quota: " + quota + "}}", "clients: {}\ndefault-quota: " + quota} {
			if _, err := parseRules([]byte(text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hf_secret") {
				t.Errorf("%s: %v, want %q", text, err, want)
			}
		}
	}
}
