package client

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
)

func TestStepTimerAllowsOnceForALateProcess(t *testing.T) {
	for late, want := range map[time.Duration]time.Duration{0: time.Second, time.Minute: time.Second + pauseTolerance} {
		synctest.Test(t, func(t *testing.T) {
			expired := make(chan time.Time, 1)
			s := stepTimer{expire: func() { expired <- time.Now() }}
			for step := range 2 {
				began := time.Now()
				s.start(time.Second)
				s.mu.Lock()
				s.due = s.due.Add(-late) // virtual timers are never late
				s.mu.Unlock()
				if got := (<-expired).Sub(began); got != want {
					t.Errorf("step %d, %v late: expired after %v, want %v", step, late, got, want)
				}
			}
			s.start(time.Second)
			s.fire()
			s.stop()
			if s.fire(); len(expired) > 0 {
				t.Error("the timer of a finished step ended the handshake")
			}
		})
	}
}

// A context's deadline makes no allowance for a late process, so only a custom dialer gets one.
func TestStepTimerLimitsConnecting(t *testing.T) {
	for _, custom := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
				if _, has := ctx.Deadline(); has != custom {
					t.Errorf("custom dialer: %v, deadline: %v", custom, has)
				}
				<-ctx.Done()
				return nil, ctx.Err()
			}
			c, err := newClient([]string{"127.0.0.1:1"}, []Option{withClock(testClock())})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if c.cfg.dialer.Connect = hang; custom {
				c.cfg.dial = hang
			}
			began := time.Now()
			if _, err = c.dialer.handshake(t.Context(), target{Name: "127.0.0.1:1"}); !isTimeout(err) || time.Since(began) != defaultDialTimeout {
				t.Errorf("got %v after %v", err, time.Since(began))
			}
		})
	}
}

// timeHandshake performs one handshake, and returns how long it took without the network's latency.
func timeHandshake(t *testing.T, opts ...Option) (time.Duration, error) {
	c, err := newClient([]string{"127.0.0.1:1"}, append(opts, withClock(testClock())))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	began := time.Now()
	nc, err := c.dialer.handshake(t.Context(), target{Name: "127.0.0.1:1"})
	if err == nil {
		reset(nc.raw)
	}
	return time.Since(began).Round(10 * time.Millisecond), err
}

// withNode makes the client reach serve, which has the node's end of each connection.
func withNode(t *testing.T, serve func(net.Conn)) Option {
	network := memnet.New(1)
	ln, err := network.Host("server").Listen("server:1")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			running.Go(func() {
				defer conn.Close()
				serve(conn)
			})
		}
	})
	t.Cleanup(func() {
		_ = ln.Close()
		running.Wait()
	})
	return WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return network.Host("client").Dial(ctx, "tcp", "server:1")
	})
}

func ignoreInput(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) }

// slowClients stand in for a process that is short of CPU. Each calls delay at another point of its TLS handshake.
var slowClients = map[string]func(conf *tls.Config, delay func()) Option{
	"before the ClientHello": func(conf *tls.Config, delay func()) Option {
		return WithTLSFrom(func() (*tls.Config, error) {
			delay()
			return conf, nil
		})
	},
	"while verifying the node": func(conf *tls.Config, delay func()) Option {
		conf.VerifyConnection = func(tls.ConnectionState) error {
			delay()
			return nil
		}
		return WithTLS(conf)
	},
	"while signing": func(conf *tls.Config, delay func()) Option {
		cert := conf.Certificates[0]
		cert.PrivateKey = slowSigner{cert.PrivateKey.(crypto.Signer), delay}
		conf.Certificates = []tls.Certificate{cert}
		return WithTLS(conf)
	},
}

// configFromFiles returns a configuration that reads cert from a file in each handshake.
func configFromFiles(t *testing.T, cert tls.Certificate) (conf *tls.Config, file string) {
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	file = filepath.Join(t.TempDir(), "client.pem")
	text := append(script.PEM(&cert), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	conf, err = clientconf.TLS(file, file, file)
	if err != nil {
		t.Fatal(err)
	}
	return conf, file
}

type slowSigner struct {
	crypto.Signer
	delay func()
}

func (s slowSigner) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	s.delay()
	return s.Signer.Sign(random, digest, opts)
}

func TestSlowClientFinishesItsHandshake(t *testing.T) {
	certs, pool := testCertificate()
	const slow = 3500 * time.Millisecond
	for name, slowClient := range slowClients {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			t.Run(name+", "+tls.VersionName(version), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					node := &tls.Config{Certificates: certs, ClientAuth: tls.RequestClientCert, MaxVersion: version}
					grants := withNode(t, func(conn net.Conn) { new(granter).serve(tls.Server(conn, node)) })
					delay := sync.OnceFunc(func() { time.Sleep(slow) })
					took, err := timeHandshake(t, grants, slowClient(&tls.Config{RootCAs: pool, Certificates: certs}, delay))
					if err != nil || took != slow {
						t.Errorf("got %v after %v", err, took)
					}
				})
			})
		}
	}
}

// The allowance for a slow client must not keep it with a node that does not finish its part.
func TestHandshakeWithASlowNodeIsBounded(t *testing.T) {
	certs, pool := testCertificate()
	secure := WithTLS(&tls.Config{RootCAs: pool})
	trickle := func(conn net.Conn) {
		_, err := conn.Write([]byte{22, 3, 3, 1, 0}) // the header of a handshake record of 256 bytes
		for err == nil {
			time.Sleep(300 * time.Millisecond)
			_, err = conn.Write([]byte{0})
		}
	}
	silentAfterTLS := func(conn net.Conn) { ignoreInput(tls.Server(conn, &tls.Config{Certificates: certs})) }
	readsNothing := WithDialer(func(context.Context, string, string) (net.Conn, error) {
		conn, _ := net.Pipe()
		return conn, nil
	})
	slowClient := slowClients["before the ClientHello"](&tls.Config{RootCAs: pool}, func() { time.Sleep(2500 * time.Millisecond) })

	for name, c := range map[string]struct {
		serve func(net.Conn)
		opts  []Option
		want  time.Duration
	}{
		"silent":                   {ignoreInput, nil, time.Second},
		"silent in TLS":            {ignoreInput, []Option{secure}, time.Second},
		"silent after TLS":         {silentAfterTLS, []Option{secure}, time.Second},
		"trickling":                {trickle, []Option{secure}, time.Second},
		"reading nothing":          {nil, []Option{readsNothing}, time.Second},
		"reading nothing in TLS":   {nil, []Option{readsNothing, secure}, time.Second},
		"silent for a slow client": {ignoreInput, []Option{slowClient}, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				took, err := timeHandshake(t, append([]Option{withNode(t, c.serve)}, c.opts...)...)
				if !isTimeout(err) || took != c.want {
					t.Errorf("got %v after %v, want a timeout after %v", err, took, c.want)
				}
			})
		})
	}
}

// A lost call to a key store must not delay the next attempt, which a renewal may be waiting for.
func TestHangingKeyStoreIsBounded(t *testing.T) {
	certs, pool := testCertificate()
	files, _ := configFromFiles(t, certs[0])
	for name, callback := range map[string]func(*tls.CertificateRequestInfo) (*tls.Certificate, error){
		"in the callback": func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			<-request.Context().Done()
			return nil, request.Context().Err()
		},
		"after reading the files": func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			defer func() { <-request.Context().Done() }()
			return files.GetClientCertificate(request)
		},
		"while signing": func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			cert := certs[0]
			cert.PrivateKey = slowSigner{cert.PrivateKey.(crypto.Signer), func() { <-request.Context().Done() }}
			return &cert, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				conf := &tls.Config{Certificates: certs, ClientAuth: tls.RequestClientCert}
				node := withNode(t, func(conn net.Conn) { ignoreInput(tls.Server(conn, conf)) })
				took, err := timeHandshake(t, node, WithTLS(&tls.Config{RootCAs: pool, GetClientCertificate: callback}))
				if !isTimeout(err) || took != time.Second {
					t.Errorf("got %v after %v", err, took)
				}
			})
		})
	}
}
