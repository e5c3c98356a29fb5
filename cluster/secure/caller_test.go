package secure

import (
	"testing"

	"github.com/holdfast-lock/holdfast/internal/handshake"
)

func TestOnlyTheClientProtocolIsExpectedToRetry(t *testing.T) {
	client, redis := &Port{name: "client"}, &Port{name: "listen"}
	if client.caller(false) != handshake.Retries {
		t.Error("older clients would time out in a storm of handshakes, and give up")
	}
	if client.caller(true) != handshake.Waits || redis.caller(false) != handshake.Waits {
		t.Error("HTTP or Redis callers would be reset, although they may not retry")
	}
}
