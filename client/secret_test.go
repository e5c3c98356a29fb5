package client

import (
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// secretServer starts a fake leader that accepts only clients with the given secret.
func secretServer(t *testing.T, secret string) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer conn.Close()
				known := false
				r := wire.NewRequestReader(conn)
				for {
					var req wire.Request
					if r.Read(&req) != nil {
						return
					}
					rep := wire.Reply{Op: req.Op, Owner: req.Owner, Version: req.Version}
					if req.Op == wire.OpSecret {
						known = string(req.Text) == secret
					}
					if req.Op != wire.OpHello && !known {
						rep.Op, rep.Code = wire.OpRefused, wire.CodeBadSecret
					}
					b, err := wire.AppendReply(nil, &rep)
					if err != nil {
						t.Error(err)
					}
					if _, err := conn.Write(b); err != nil || rep.Op == wire.OpRefused {
						return
					}
				}
			})
		}
	})
	t.Cleanup(func() { _ = ln.Close(); wg.Wait() })
	return ln.Addr().String()
}

// Open succeeds with the right secret, and fails promptly with a wrong one.
func TestSecret(t *testing.T) {
	addrs := []string{secretServer(t, "right"), secretServer(t, "right")}
	c, err := Open(t.Context(), addrs, WithSecret("right"))
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	begin := time.Now()
	_, err = Open(t.Context(), addrs, WithSecret("hf_wrong"))
	var refusal *wire.Refusal
	if !errors.Is(err, ErrRefused) || !errors.As(err, &refusal) || refusal.Code != wire.CodeBadSecret {
		t.Errorf("with a wrong secret: %v", err)
	}
	if took := time.Since(begin); took > transportTimeout/2 {
		t.Errorf("the refusal took %v", took)
	}
	// The secret may be rotated, and a node may learn the new one a little later.
	asked := 0
	c, err = Open(t.Context(), addrs[:1], WithSecretFrom(func() (string, error) {
		if asked++; asked < 4 {
			return "old", nil
		}
		return "right", nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if _, err := Open(t.Context(), addrs, WithSecret("hf_with\na newline")); err == nil || strings.Contains(err.Error(), "hf_") {
		t.Errorf("with an invalid secret: %v", err)
	}
}
