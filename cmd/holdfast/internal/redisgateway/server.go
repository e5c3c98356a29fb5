package redisgateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/handshake"
)

const (
	// DefaultMaxConnections is the default of Config.MaxConnections.
	DefaultMaxConnections = 10_000
	// DefaultCommandTimeout is less than the 3 s after which most versions of go-redis send a command again.
	DefaultCommandTimeout = 2500 * time.Millisecond
	// drainTime is how long a stopping gateway waits for the chance to close a connection along with a reply.
	drainTime = time.Second
)

// Config configures a Server.
type Config struct {
	// Open connects to the cluster with the gateway's own options, followed by the given ones.
	Open func(context.Context, ...client.Option) (*client.Client, error)
	// Private means that each caller needs a secret that the cluster checks. Callers must not borrow the credentials
	// that Open presents, nor reach a cluster without authentication.
	Private        bool
	PlainSecrets   bool          // accept passwords from other machines without TLS
	TLS            *secure.Port  // nil means plain TCP
	MaxConnections int           // 0 means DefaultMaxConnections
	CommandTimeout time.Duration // see command.mayWait; 0 means DefaultCommandTimeout
	DefaultTTL     time.Duration // for locks without one; 0 refuses them
	Version        string
	Logger         *slog.Logger
}

// Server is a gateway.
type Server struct {
	cfg      Config
	callers  callers
	recent   recentGrants
	reported reportedLocks
	scripts  scriptCache
	lua      interpreters
	slots    chan struct{} // see sharedSlots
	lastID   atomic.Int64

	registry *prometheus.Registry
	results  map[string]prometheus.Counter
	duration prometheus.Histogram

	lastWarning atomic.Int64   // Unix seconds
	unready     atomic.Bool    // the gateway is about to stop
	closing     atomic.Bool    // connections end as soon as their commands are answered
	stopped     atomic.Bool    // no more commands are read
	running     sync.WaitGroup // connections and readiness checks

	mu    sync.Mutex
	conns map[*conn]bool
}

// New returns a gateway that has not contacted the cluster yet.
func New(cfg Config) *Server {
	cfg.MaxConnections = cmp.Or(cfg.MaxConnections, DefaultMaxConnections)
	cfg.CommandTimeout = cmp.Or(cfg.CommandTimeout, DefaultCommandTimeout)

	s := &Server{cfg: cfg, lua: newInterpreters(), conns: map[*conn]bool{}, slots: make(chan struct{}, sharedSlots)}
	s.callers.cfg = &s.cfg
	s.callers.byName = map[callerName]*caller{}
	s.recent.seed = maphash.MakeSeed()
	s.registerMetrics()
	return s
}

// Serve accepts connections until ln is closed. It then lets running commands finish, and closes everything.
func (s *Server) Serve(ln net.Listener) {
	for {
		raw, err := ln.Accept()
		if errors.Is(err, net.ErrClosed) {
			break
		}
		if err != nil {
			s.warn("cannot accept a connection", "err", err)
			time.Sleep(50 * time.Millisecond)
			continue
		}
		s.admit(raw)
	}

	// The lock keeps Ready from adding to s.running once the wait below has begun.
	s.mu.Lock()
	s.closing.Store(true)
	s.mu.Unlock()

	drain := time.AfterFunc(drainTime, s.stopReading)
	defer drain.Stop()
	s.running.Wait()
	s.callers.close()
}

// stopReading ends the reader of every connection, even one that is blocked in a read.
func (s *Server) stopReading() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped.Store(true)
	for c := range s.conns {
		_ = c.raw.SetReadDeadline(time.Now())
	}
}

// TurnUnready makes Ready fail from now on, so that load balancers stop sending connections. The gateway goes on serving.
func (s *Server) TurnUnready() { s.unready.Store(true) }

// admit serves a new connection in the background, or closes it if there are too many.
func (s *Server) admit(raw net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.conns) >= s.cfg.MaxConnections {
		s.warn("refused a connection: raise --max-connections, or run more gateways", "from", raw.RemoteAddr())
		if s.cfg.TLS == nil {
			_ = raw.SetWriteDeadline(time.Now().Add(time.Second)) // an empty socket does not block
			_, _ = raw.Write([]byte("-ERR max number of clients reached\r\n"))
		}
		_ = raw.Close()
		return
	}

	c := &conn{srv: s, raw: raw, id: s.lastID.Add(1)}
	s.conns[c] = true
	s.running.Go(func() {
		c.serve()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, c)
	})
}

// warn logs at most one line a second, because callers can cause these at will.
func (s *Server) warn(text string, args ...any) {
	now := time.Now().Unix()
	previous := s.lastWarning.Swap(now)
	if previous != now {
		s.cfg.Logger.Warn(text, args...)
	}
}

// record counts an answered command, and logs a failure.
func (s *Server) record(cmd *command) {
	result := "ok"
	switch cmd.reply.(type) {
	case redisError:
		result = "error"
	case refusal:
		result = "refused"
	case unavailable:
		result = "unavailable"
	case error:
		result = "unknown"
	}

	s.results[result].Inc()
	s.duration.Observe(time.Since(cmd.arrived).Seconds())

	if result != "ok" && result != "error" {
		name := cmd.name[:min(len(cmd.name), 32)]
		s.warn("a command failed", "command", name, "caller", cmd.conn.label(cmd.clientName), "reason", cmd.reply)
	}
}

func (s *Server) registerMetrics() {
	const prefix = "holdfast_redis_"
	commands := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: prefix + "commands_total", Help: "Commands, by result.",
	}, []string{"result"})
	s.results = map[string]prometheus.Counter{}
	for _, result := range []string{"ok", "error", "refused", "unavailable", "unknown"} {
		s.results[result] = commands.WithLabelValues(result)
	}

	s.duration = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: prefix + "command_duration_seconds", Help: "Time from reading a command to its result.",
		Buckets: prometheus.ExponentialBuckets(0.00025, 4, 9),
	})

	shed := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: prefix + "tls_handshakes_shed_total",
		Help: "TLS connections closed because too many handshakes were waiting.",
	}, func() float64 { return float64(handshake.Shed()) })
	sessions := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: prefix + "callers", Help: "Sessions with the cluster.",
	}, s.callers.count)
	connections := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: prefix + "connections", Help: "Open Redis connections.",
	}, s.countConns)

	s.registry = prometheus.NewRegistry()
	s.registry.MustRegister(commands, s.duration, shed, sessions, connections,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
}

func (s *Server) countConns() float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return float64(len(s.conns))
}

// Handler serves /livez, /readyz and /metrics.
func (s *Server) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		if err := s.Ready(r.Context()); err != nil {
			http.Error(w, "not ready: "+err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	return mux
}

// Ready returns nil if the leader answers a ping.
func (s *Server) Ready(ctx context.Context) error {
	s.mu.Lock()
	if s.unready.Load() || s.closing.Load() {
		s.mu.Unlock()
		return errors.New("the gateway is stopping")
	}
	s.running.Add(1)
	s.mu.Unlock()
	defer s.running.Done()

	c, err := s.callers.join(callerName{label: "redis-gateway health check"})
	if err != nil {
		return err
	}
	defer s.callers.leave(c)

	if err := c.await(ctx); err != nil {
		return err
	}
	return c.client.Ping(ctx)
}
