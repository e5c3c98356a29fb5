package admin

import (
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
)

// Config configures a Server. Node, Clients, Monitor, Locks and Registry are required.
type Config struct {
	Node    Node
	Clients Clients
	Monitor Monitor
	Locks   *fsm.Table
	// Registry receives the node, Go runtime and process metrics, and is served at /metrics. It must
	// not already contain metrics with the same names.
	Registry *prometheus.Registry
	// Version is the program version, reported in the status and in holdfast_build_info.
	Version string
	// Addr is the advertised admin address, if any. A loopback listener accepts its host name in the
	// Host header.
	Addr string
	// Insecure lets anonymous callers on other machines read what those on this machine may read. Otherwise they
	// get only the probes and the public routes.
	Insecure bool
	// RemoteChanges also lets them make changes, if the port has no authentication. It requires Insecure.
	RemoteChanges bool
	// TLS is the port's TLS configuration; nil means plain HTTP. If it has a CA, every route except the
	// probes requires a certificate issued by that CA, or a secret.
	TLS *secure.Port
	// Issuers verify the callers' certificates if TLS has no CA. A member's certificate counts as a caller on this
	// machine, and a client's has the rights that Access gives it.
	Issuers secure.Issuers
	// Access is the ACL that authorizes changes. If nil, a change is authorized by its source address
	// or, with a CA, by its client certificate.
	Access *secure.Access
	// PlainSecrets accepts secrets sent without TLS from other machines.
	PlainSecrets bool
	// Files is the reloader of all ports' certificates. It is used only for metrics and may be nil.
	Files *secure.Reloader
	// Profiles serves the Go runtime's profiles under /debug/pprof/.
	Profiles bool
	// ReadyDelay is how long /readyz keeps failing on a follower after the node first became ready.
	ReadyDelay time.Duration
	// BackupMaxAge is the longest acceptable time without a backup; 0 means that none are expected. It is
	// used only for metrics.
	BackupMaxAge time.Duration
	// Logger receives serving errors and the audit log; nil discards them.
	Logger *slog.Logger
}

// Server limits. Above maxConns the connection that has been idle longest is closed: probes and
// scrapers need only a few, and a connection flood must not exhaust the node's memory.
const (
	maxConns       = 256
	maxHostConns   = 64 // per source address
	maxHeaderBytes = 16 << 10
	maxBodyBytes   = 8 << 10
	headerTimeout  = 5 * time.Second
	readTimeout    = 10 * time.Second
	writeTimeout   = 30 * time.Second
	idleTimeout    = 60 * time.Second
	aliveTimeout   = 2 * time.Second // how long the front end may take to respond
)

// Server is the admin HTTP server of one node.
type Server struct {
	*http.Server
	h *handler
}

// Serve wraps http.Server.Serve. While it runs, it samples the node for the rates and recent events of
// the overview.
func (s *Server) Serve(ln net.Listener) error {
	if s.h.readsNeedAuth() {
		ln = s.h.cfg.TLS.Listener(ln)
	} else {
		ln = s.h.cfg.Issuers.Listener(ln, s.h.cfg.TLS)
	}

	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { s.h.eventLog.run(s.h.cfg, done) })
	wg.Go(func() { s.h.delay.run(s.h.cfg.Node, done) })
	defer wg.Wait()
	defer close(done)

	return s.Server.Serve(ln)
}

// New registers the metrics and returns a server that is ready for Serve. It fails if a required field
// of cfg is missing or a metric name is already registered.
func New(cfg Config) (*Server, error) {
	switch {
	case cfg.Node == nil:
		return nil, errors.New("admin: Config.Node is missing")
	case cfg.Clients == nil:
		return nil, errors.New("admin: Config.Clients is missing")
	case cfg.Monitor == nil:
		return nil, errors.New("admin: Config.Monitor is missing")
	case cfg.Locks == nil:
		return nil, errors.New("admin: Config.Locks is missing")
	case cfg.Registry == nil:
		return nil, errors.New("admin: Config.Registry is missing: use prometheus.NewRegistry()")
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}

	h := &handler{
		cfg:      cfg,
		cache:    viewCache{turn: make(chan struct{}, 1)},
		relays:   make(chan struct{}, maxRelays),
		scan:     make(chan struct{}, 1),
		large:    make(chan struct{}, maxLargeLists),
		saving:   make(chan struct{}, 1),
		breaking: make(chan struct{}, 1),
		reading:  make(chan struct{}, 1),
	}
	h.cookieName = sync.OnceValue(func() string { return cookieNameOf(h.cfg.Node.Status()) })
	if err := register(h); err != nil {
		return nil, fmt.Errorf("admin: %w", err)
	}
	h.root = h.routes()

	conns := connLimit{max: maxConns}
	errorLog := log.New(&web.ErrorLog{Out: cfg.Logger}, "", 0)
	return &Server{h: h, Server: &http.Server{
		Handler:           h.root,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          errorLog,
		ConnState:         conns.state,
		ConnContext:       withConn,
	}}, nil
}

// handler serves all routes.
type handler struct {
	cfg        Config
	root       http.Handler
	signIns    signInTable
	cookieName func() string
	pager      lockPager
	relays     chan struct{} // semaphore of maxRelays: reads that other members serve
	scan       chan struct{} // semaphore of 1: scans of the lock table or the queues, so that they leave a core to the grants
	large      chan struct{} // semaphore of maxLargeLists: large lock lists being written
	saving     chan struct{} // semaphore of 1: backups being sent
	breaking   chan struct{} // semaphore of 1: breaks of many locks
	eventLog   eventLog
	cache      viewCache
	delay      readyDelay
	lastBackup atomic.Int64 // Unix time of the last call of backupSaved; 0 if there was none

	reading chan struct{} // semaphore of 1: queries of the history
	grants  grantCounts
}

// endpoint is one route and the query parameters that it accepts. Unless it is open or public, it refuses an anonymous
// caller on another machine.
type endpoint struct {
	path       string
	params     []string
	serve      http.HandlerFunc
	mutates    bool  // POST only
	open       bool  // needs no credentials
	public     bool  // has no key, value or token, and needs credentials only on a port with a CA
	adminOnly  bool  // exposes tokens or process internals
	needsQuery bool  // exposes what clients do; the handler filters it with queryFilter
	maxBody    int64 // request body limit; 0 = maxBodyBytes
}

// isPlainRead reports whether the endpoint neither changes anything nor needs an administrator.
func (e endpoint) isPlainRead() bool { return !e.mutates && !e.adminOnly }

func (h *handler) endpoints() []endpoint {
	metrics := promhttp.HandlerFor(h.cfg.Registry, promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(h.cfg.Logger.Handler(), slog.LevelWarn),
		MaxRequestsInFlight: 4,
		Timeout:             10 * time.Second,
	})

	list := []endpoint{
		{path: "/", params: []string{"prefix", "after", "after_token"}, serve: h.overviewPage},
		{path: "/locks", params: []string{"prefix", "after", "after_token"}, serve: h.locksPage},
		{path: "/clients", serve: h.clientsPage},
		{path: "/livez", params: []string{"verbose"}, serve: h.livez, open: true},
		{path: "/readyz", params: []string{"verbose"}, serve: h.readyz, open: true},
		{path: "/v1/leader", serve: h.leader, open: true},
		{path: "/v1/status", serve: h.status, public: true},
		{path: "/v1/members", serve: h.members, public: true},
		{path: "/v1/quorum", serve: h.serveQuorum, public: true},
		{path: "/v1/overview", serve: h.overview},
		{path: stuckPath, serve: h.stuck},
		{path: "/v1/locks", params: []string{"prefix", "after", "after_token", "limit"}, serve: h.locks},
		{path: "/v1/identity", serve: h.identity},
		{path: "/v1/settings", serve: h.settings, public: true},
		{path: "/v1/digest", serve: h.digest},
		{path: "/metrics", serve: metrics.ServeHTTP, public: true},
		{path: "/v1/snapshot", serve: h.save, adminOnly: true},
		{path: "/v1/snapshot/saved", serve: h.backupSaved, mutates: true, adminOnly: true},
		{path: restorePath, params: []string{"pause"}, serve: h.restore, mutates: true, maxBody: backup.MaxBytes},
	}
	return slices.Concat(list, h.activityEndpoints(), pageFiles(), h.signInEndpoints(), h.changeEndpoints(), h.profiles())
}

// routes returns the root handler. It checks the host, path, method, query parameters, credentials and
// cluster, in that order, before it calls the endpoint.
func (h *handler) routes() http.Handler {
	endpoints := h.endpoints()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = withTLS(r)
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		if wantsPage(r) {
			caught := &errorCatcher{ResponseWriter: w}
			defer h.errorPage(caught, r)
			w = caught
		}

		if !web.ExpectedHost(r, h.cfg.Addr) {
			writeError(w, http.StatusForbidden, "unexpected Host header %s: use the node's IP address, localhost, or the name in --advertise-admin-addr", printable(r.Host))
			return
		}

		member, route := splitNodePath(r.URL.Path)
		direct := member == "" && !isRelayed(r)
		i := slices.IndexFunc(endpoints, func(e endpoint) bool {
			return e.path == route && (direct || e.relayable())
		})
		if i < 0 && route != "//" && slices.Contains(pagePaths, strings.TrimSuffix(route, "/")) {
			// The page's links are relative, so it cannot be served under both paths.
			redirect(w, r, withQuery(strings.TrimSuffix(r.URL.EscapedPath(), "/"), r.URL.Query()))
			return
		}
		if i < 0 {
			writeError(w, http.StatusNotFound, "unknown path %s: valid paths are %v", printable(r.URL.Path), typedPaths(endpoints))
			return
		}
		e := endpoints[i]

		allowed := "GET, HEAD"
		ok := r.Method == http.MethodGet || r.Method == http.MethodHead
		if e.mutates {
			allowed = "POST"
			ok = r.Method == http.MethodPost
		}
		if !ok {
			w.Header().Set("Allow", allowed)
			writeError(w, http.StatusMethodNotAllowed, "method %s is not allowed: use %s", printable(r.Method), allowed)
			return
		}

		forOtherMember := member != "" && member != h.cfg.Node.Status().NodeID
		if forOtherMember && !isRelayed(r) { // a read is relayed at most once
			// The member checks the parameters, which depend on its version. Even a probe is neither open nor
			// public, because it costs a connection, and the member's own port may be out of the caller's reach.
			e = endpoint{path: e.path, serve: func(w http.ResponseWriter, r *http.Request) { h.relay(w, r, member, route) }}
		} else if e.path != "/metrics" && !checkParams(w, r, e.params) { // scrapers may add parameters of their own
			return
		}

		// Browsers send cookies unasked, so a cookie must not authorize a change, a backup or a profile.
		if e.isPlainRead() {
			r = h.withCookie(r)
		}
		if h.admit(w, r, &e) && h.checkCluster(w, r) {
			r.Body = http.MaxBytesReader(w, r.Body, max(e.maxBody, maxBodyBytes))
			e.serve(w, r)
		}
	})
}

// typedPaths returns the paths that a person may have meant. It omits the status page's assets and the targets of its forms.
func typedPaths(endpoints []endpoint) (paths []string) {
	for _, e := range endpoints {
		isAsset := path.Ext(e.path) != ""
		isFormTarget := e.mutates && e.open
		if !isAsset && !isFormTarget {
			paths = append(paths, e.path)
		}
	}
	return paths
}

// connLimit enforces the total and per-address connection limits. It evicts the connection that has
// been idle longest or, if none is idle, the one with the oldest request, which may be a request that
// never completes.
type connLimit struct {
	idle   secure.PendingConns // new or keep-alive connections
	active secure.PendingConns
	max    int64
	open   atomic.Int64
	hosts  secure.Hosts
}

func (l *connLimit) state(c net.Conn, s http.ConnState) {
	switch s {
	case http.StateNew:
		all := l.open.Add(1)
		sameHost := l.hosts.Add(c, 1)

		// Choose before c joins the idle connections, so that it does not evict itself.
		var oldest net.Conn
		if sameHost > maxHostConns {
			oldest = l.idle.OldestLike(c)
			if oldest == nil {
				oldest = l.active.OldestLike(c)
			}
		} else if all > l.max {
			oldest = l.idle.Oldest()
			if oldest == nil {
				oldest = l.active.Oldest()
			}
		}

		l.idle.Enter(c)
		if oldest != nil { // the server's read fails immediately and the connection reaches StateClosed
			go oldest.Close() // a TLS close can block, and this function runs in the accept loop
		}
	case http.StateIdle:
		l.active.Leave(c)
		l.idle.Enter(c)
	case http.StateActive:
		l.idle.Leave(c)
		l.active.Enter(c)
	case http.StateClosed, http.StateHijacked:
		l.idle.Leave(c)
		l.active.Leave(c)
		l.open.Add(-1)
		l.hosts.Add(c, -1)
	}
}
