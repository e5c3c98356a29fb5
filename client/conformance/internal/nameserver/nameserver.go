// Package nameserver is a DNS server whose records and failures a test controls. It never forwards a query.
package nameserver

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// A Mode is how a server treats every query.
type Mode string

// The modes.
const (
	Healthy  Mode = "healthy"
	Slow     Mode = "slow" // correct answers, after a client has turned to the last known addresses
	Silent   Mode = "silent"
	ServFail Mode = "SERVFAIL"
	NXDomain Mode = "NXDOMAIN"
)

const slowDelay = 700 * time.Millisecond

// A Server answers over UDP. It is safe for concurrent use.
type Server struct {
	IP string // for resolv.conf

	conn net.PacketConn

	mu      sync.Mutex
	mode    Mode
	records map[string][]string // IPv4 addresses, by name in lower case
	lookups []string
}

// Listen starts a healthy server without records. resolv.conf cannot name a port, so each server takes port 53 of a
// loopback address of its own, which needs root.
func Listen() (*Server, error) {
	const attempts = 10
	for attempt := 1; ; attempt++ {
		ip := fmt.Sprintf("127.53.%d.%d", rand.IntN(256), 1+rand.IntN(254))
		conn, err := net.ListenPacket("udp", ip+":53")
		if errors.Is(err, syscall.EADDRINUSE) && attempt < attempts {
			continue
		}
		if err != nil {
			return nil, err
		}
		s := &Server{IP: ip, conn: conn, mode: Healthy, records: map[string][]string{}}
		go s.serve()
		return s, nil
	}
}

// Close stops the server.
func (s *Server) Close() { s.conn.Close() }

// SetRecord replaces the addresses of a name.
func (s *Server) SetRecord(name string, ips ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records[name] = ips
}

// SetMode changes the mode, and forgets the lookups so far.
func (s *Server) SetMode(mode Mode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mode = mode
	s.lookups = nil
}

// Lookups returns the names in the queries for the server's records since the last SetMode, in their original letter case.
func (s *Server) Lookups() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.lookups)
}

func (s *Server) serve() {
	buf := make([]byte, 4096)
	for {
		n, from, err := s.conn.ReadFrom(buf)
		if err != nil {
			return
		}
		var query dnsmessage.Message
		if query.Unpack(buf[:n]) != nil || len(query.Questions) != 1 {
			continue
		}
		reply := s.answer(query)
		if reply == nil {
			continue
		}
		if packet, err := reply.Pack(); err == nil {
			time.AfterFunc(s.delay(), func() {
				_, _ = s.conn.WriteTo(packet, from) // the resolver repeats its query
			})
		}
	}
}

func (s *Server) delay() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mode == Slow {
		return slowDelay
	}
	return 0
}

// answer returns the reply to a query, or nil for none. Records have a TTL of 0.
func (s *Server) answer(query dnsmessage.Message) *dnsmessage.Message {
	question := query.Questions[0]
	name := strings.TrimSuffix(question.Name.String(), ".")
	reply := &dnsmessage.Message{
		Header: dnsmessage.Header{
			ID: query.ID, Response: true, Authoritative: true,
			RecursionDesired: query.RecursionDesired, RecursionAvailable: true,
		},
		Questions: query.Questions,
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	ips, exists := s.records[strings.ToLower(name)]
	if exists && question.Type == dnsmessage.TypeA {
		s.lookups = append(s.lookups, name)
	}
	switch {
	case s.mode == Silent:
		return nil
	case s.mode == ServFail:
		reply.RCode = dnsmessage.RCodeServerFailure
	case s.mode == NXDomain || !exists:
		reply.RCode = dnsmessage.RCodeNameError
	case question.Type == dnsmessage.TypeA:
		for _, ip := range ips {
			reply.Answers = append(reply.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET},
				Body:   &dnsmessage.AResource{A: netip.MustParseAddr(ip).As4()},
			})
		}
	}
	return reply
}
