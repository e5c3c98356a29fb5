package redisgateway

import (
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

// A node's refusal is about the gateway's connection, or about the caller. The reply must say whose settings to change.
func TestRefusalsNameTheirSubject(t *testing.T) {
	for reason, want := range map[string]string{
		"this port requires TLS":                       "NOPERM the cluster's nodes require TLS: start the gateway with",
		"permission denied for this operation and key": "NOPERM permission denied",
	} {
		got := translate(&wire.Refusal{Code: wire.CodeForbidden, Reason: reason})
		if !strings.Contains(got.Error(), want) {
			t.Errorf("%s: got %q, want %q", reason, got, want)
		}
	}
}
