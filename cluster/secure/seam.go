package secure

import (
	"crypto/tls"

	"github.com/holdfast-lock/holdfast/internal/handshake"
	"github.com/holdfast-lock/holdfast/internal/seam"
)

func init() {
	seam.VirtualPort = func(port any) *tls.Config {
		p := port.(*Port)
		p.gate = handshake.NewGate(p.reloader.Log, 1)
		return p.current.Load().config
	}
}
