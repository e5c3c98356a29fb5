package httpapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// Node is the server's view of the Raft node. *cluster.Node implements it.
type Node interface {
	Status() cluster.Status
	// Leading reports whether the role in Status is the leader's. It runs for every request, and must be cheap.
	Leading() bool
}

// Config configures a Server. All fields are required.
type Config struct {
	Node Node
	// Clients executes the requests.
	Clients *frontend.Server
	// Limits is the configuration of Clients, from which the server takes TLS, timeouts and the logger.
	Limits frontend.Config
	// Addr is the advertised address. A loopback listener accepts its host name in the Host header.
	Addr string
	// Registry receives the request counter.
	Registry prometheus.Registerer
}

const (
	maxHeaderBytes = 16 << 10
	maxBodyBytes   = 16 << 10 // the longest key, value and label fit even if every byte is escaped
	// idleTimeout exceeds that of common connection pools and proxies, so that they close first. A request
	// that crosses the server's close would have an unknown outcome.
	idleTimeout = 2 * time.Minute
)

// Server is the HTTP API of one node. Create it with New.
type Server struct {
	cfg      Config
	http     *http.Server
	requests *prometheus.CounterVec
	conns    sync.Map // of net.Conn, as net/http sees it, to *connection

	closed context.Context // done once Close has been called
	close  context.CancelFunc
}

// connection is the state of one accepted connection. Except for idle, only the goroutine that serves it uses it.
type connection struct {
	*frontend.Conn
	idle      atomic.Bool // between a response and the next request
	verified  bool        // the two fields below are set
	certified string      // the name in the client's certificate
	certErr   error
}

type connectionKey struct{}

// New returns a server that is ready for Serve.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, requests: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "holdfast_http_requests_total", Help: "Requests to the HTTP API, by route and by result: ok or an error code.",
	}, []string{"route", "code"})}
	cfg.Registry.MustRegister(s.requests)
	s.closed, s.close = context.WithCancel(context.Background())
	s.http = &http.Server{
		Handler:        http.HandlerFunc(s.serveHTTP),
		ReadTimeout:    cfg.Limits.FrameTimeout, // net/http lifts it once the body is read
		WriteTimeout:   cfg.Limits.WriteTimeout, // restarted for each response
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:       log.New(&web.ErrorLog{Out: cmp.Or(cfg.Limits.Logger, slog.New(slog.DiscardHandler))}, "", 0),
		ConnState:      s.connState,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connectionKey{}, s.connection(c))
		},
	}
	return s
}

// Serve accepts connections on ln until Close or Shutdown is called, and then returns nil. ln should come
// from frontend.Listen, so that the waiters of a dead host leave their queues.
func (s *Server) Serve(ln net.Listener) error {
	for _, rt := range routes { // a counter that starts at 0 has a rate from its first increment
		s.requests.WithLabelValues(rt.path, resultOK)
	}
	defer context.AfterFunc(s.closed, func() { _ = ln.Close() })()
	serving, stop := context.WithCancel(s.closed)
	defer stop()
	go s.closeIdleUnlessLeading(serving)
	err := s.http.Serve(listener{ln, s})
	if s.closed.Err() != nil {
		return nil
	}
	return err
}

// Close stops accepting connections; existing ones continue.
func (s *Server) Close() { s.close() }

// Shutdown closes each connection once its request is answered, or when ctx is done. Call it concurrently
// with the front end's Shutdown, which redirects the waiting requests and waits for these connections.
func (s *Server) Shutdown(ctx context.Context) error {
	s.Close()
	if err := s.http.Shutdown(ctx); err != nil && !errors.Is(err, net.ErrClosed) {
		return errors.Join(err, s.http.Close())
	}
	return nil
}

// listener admits connections within the front end's session limits.
type listener struct {
	net.Listener
	s *Server
}

func (l listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		attached := l.s.cfg.Clients.Attach(c, l.s.refuse)
		if attached == nil {
			continue
		}
		if port := l.s.cfg.Limits.TLS; port != nil {
			c = port.HTTPSServer(c)
		}
		l.s.conns.Store(c, &connection{Conn: attached})
		return c, nil
	}
}

func (s *Server) connection(c net.Conn) *connection {
	conn, _ := s.conns.Load(c)
	return conn.(*connection)
}

func (s *Server) connState(c net.Conn, state http.ConnState) {
	s.connection(c).idle.Store(state == http.StateIdle)
	switch state {
	case http.StateActive:
		if t, ok := c.(*tls.Conn); ok {
			s.verify(s.connection(c), t)
		}
	case http.StateClosed:
		s.connection(c).Detach()
		s.conns.Delete(c)
	}
}

// verify takes the name from the client's certificate, before the first request. net/http has run the
// handshake; secure.Handshake only lifts its size limit and has the connection closed if its CA is removed.
func (s *Server) verify(conn *connection, t *tls.Conn) {
	if conn.verified {
		return
	}
	conn.verified = true
	if conn.certErr = secure.Handshake(context.Background(), t); conn.certErr == nil {
		state := t.ConnectionState()
		conn.certified, conn.certErr = s.cfg.Limits.TLS.Identity(&state)
	}
}
