package connect

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/redact"
	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// Dialer opens clients of a cluster's client port.
type Dialer struct {
	Credentials // as the user gave them
	Endpoints   []string
	ClusterName string // the only cluster that the command may use

	env       *cli.Env
	timeout   time.Duration // for each round trip of a connection attempt
	nodeFiles secure.Files  // stand in for Credentials on the client port; see defaultToNode

	options func() ([]client.Option, error) // calls newOptions once
}

// NewDialer returns a Dialer that no flags configure.
func NewDialer(env *cli.Env, c Credentials, endpoints []string) *Dialer {
	d := &Dialer{Credentials: c, Endpoints: endpoints, env: env, timeout: time.Second}
	d.options = sync.OnceValues(d.newOptions)
	return d
}

// ClientFlags adds --endpoints, --cluster-name and the credential flags to a command.
func ClientFlags(env *cli.Env, cmd *cobra.Command) *Dialer {
	d := NewDialer(env, Credentials{}, DevAddrs(DevBasePort, ClientPort))
	t := settings.New()
	t.Endpoints(&d.Endpoints, "endpoints", "Client addresses of the nodes; one is enough, but list all so that the command works while a node is down")
	t.String(&d.ClusterName, "cluster-name", "name", "Refuse to use a cluster with any other name")
	t.Duration(&d.timeout, "connect-timeout", "Time limit for each round trip of a connection attempt")
	d.Flags(env, cmd, t, func() error {
		d.defaultToNode()
		return nil
	})
	return d
}

// defaultToNode gives a command that has no credentials the client port's certificate, if it runs in the
// environment of a node with mutual TLS, as under "kubectl exec". HOLDFAST_TLS_* would not do there, because it
// also turns on TLS for the admin port.
func (d *Dialer) defaultToNode() {
	const prefix = "HOLDFAST_CLIENT_TLS_"
	node := secure.Files{CA: d.env.Getenv(prefix + "CA"), Cert: d.env.Getenv(prefix + "CERT"), Key: d.env.Getenv(prefix + "KEY")}
	if d.Credentials != (Credentials{}) || node.Cert == "" {
		return
	}
	if _, err := secure.Caller(node); err == nil { // a user who shares the node's variables may be unable to read its key
		d.nodeFiles = node
	}
}

// HasIdentity reports whether the clients present a certificate or a secret.
func (d *Dialer) HasIdentity() bool {
	return cmp.Or(d.Files.Cert, d.nodeFiles.Cert, d.SecretFile) != ""
}

// Options returns the options that the settings ask for. A malformed address is a configuration error.
// All clients of a Dialer get the same options, so a later one starts with the last valid files too.
func (d *Dialer) Options() ([]client.Option, error) {
	opts, err := d.options()
	return slices.Clone(opts), err
}

func (d *Dialer) newOptions() ([]client.Option, error) {
	if len(d.Endpoints) == 0 {
		return nil, exit.Configf("--endpoints is empty: list the nodes' client addresses, for example 127.0.0.1:7420")
	}
	for i, addr := range d.Endpoints {
		if _, err := tcp.NormalizeEndpoint(addr, tcp.DefaultClientPort); err != nil {
			return nil, exit.Configf("--endpoints: %v", redact.AddressError(err, redact.NoPassword, d.Endpoints[i:]...))
		}
	}
	if d.timeout == 0 {
		return nil, exit.Configf("--connect-timeout is 0: use a positive duration, such as 3s")
	}
	opts := []client.Option{client.WithClusterName(d.ClusterName), client.WithDialTimeout(d.timeout)}
	if d.SecretFile != "" {
		secret, err := clientconf.FollowSecret(d.SecretFile)
		if err != nil {
			return nil, exit.Configf("--secret-file: %v", err)
		}
		opts = append(opts, client.WithSecretFrom(secret))
	}
	if files := cmp.Or(d.Files, d.nodeFiles); files.Given() {
		followed, err := clientconf.FollowTLS(files.CA, files.Cert, files.Key)
		if err != nil {
			return nil, tlsFilesError(err)
		}
		opts = append(opts, client.WithTLSFrom(func() (*tls.Config, error) { return d.reloadTLS(followed) }))
	}
	return opts, nil
}

// reloadTLS is files.Config, with the warning in the command's own format. The client then gives none.
func (d *Dialer) reloadTLS(files *clientconf.TLSFiles) (*tls.Config, error) {
	conf, err := files.Config()
	if kept, ok := errors.AsType[*clientconf.KeptFiles](err); ok {
		kept.WarnOnce(func(text string) { go d.env.Warnf("%s", text) }) // stderr may block
	}
	return conf, err
}

// Dial opens a client.
func (d *Dialer) Dial(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	own, err := d.Options()
	if err != nil {
		return nil, err
	}
	cl, err := client.Open(ctx, d.Endpoints, append(own, opts...)...)
	return cl, connectError(err, d.ClusterName)
}

// transientRefusal is a refusal that DialUntil retries.
type transientRefusal struct{ error }

func (e transientRefusal) Unwrap() error { return e.error }

// connectError rewords an error from client.Open, and makes a refusal of a TLS mismatch, an old node or another cluster.
func connectError(err error, clusterName string) error {
	failed, ok := errors.AsType[*client.Error](err)
	if !ok {
		return err
	}
	switch {
	case errors.Is(err, client.ErrTLS):
		if kept, ok := errors.AsType[*clientconf.KeptFiles](failed.Cause); ok {
			return exit.Errorf(exit.Refused, "connect: %v (%v)", clarifyTLSError(failed.Cause), kept)
		}
		return exit.Errorf(exit.Refused, "connect: %v", clarifyTLSError(failed.Cause))
	case errors.Is(err, client.ErrUnsupported):
		return exit.Errorf(exit.Refused, "connect: %v", failed.Cause)
	case errors.Is(err, client.ErrWrongCluster):
		if clusterName != "" {
			refusal := exit.Errorf(exit.Refused, "connect: %v (--cluster-name or HOLDFAST_CLUSTER_NAME is %q)", failed.Cause, clusterName)
			if errors.Is(err, clientconf.ErrStaleEndpoint) {
				return transientRefusal{refusal}
			}
			return refusal
		}
		return exit.Errorf(exit.Refused, "connect: %v", failed.Cause)
	}
	reworded := *failed
	reworded.Op = "connect" // Open sends a ping, which the user did not ask for
	return &reworded
}

// clarifyTLSError adds the remedy to a failed TLS handshake with a client port.
func clarifyTLSError(err error) error {
	// A node with TLS takes a PROXY header for a plaintext client, and refuses it in plaintext. Without this hint, each
	// of the two remedies would lead to the other error.
	const proxyHint = "a proxy in front of the node must not send a PROXY protocol header"
	switch {
	case errors.As(err, new(*wire.Refusal)):
		return fmt.Errorf("%w; %s", adminclient.ErrNodeRequiresTLS, proxyHint)
	case errors.As(err, new(tls.RecordHeaderError)):
		return fmt.Errorf("%w; %s", adminclient.ErrNodeWithoutTLS, proxyHint)
	}
	return adminclient.ClarifyTransportError(err)
}

// DialUntil is Dial for commands that wait for a lock. While there is no leader it retries until the
// deadline, as requests that are already waiting do, and prints one notice.
func (d *Dialer) DialUntil(ctx context.Context, until time.Time, opts ...client.Option) (*client.Client, error) {
	if err := d.checkBare(ctx); err != nil {
		return nil, err
	}
	for notified := false; ; notified = true {
		cl, err := d.Dial(ctx, opts...)
		left := time.Until(until)
		outage := errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ErrWrongAddress)
		if !outage && !errors.As(err, new(transientRefusal)) {
			return cl, err
		}
		final := false
		if final, err = explainDefaultEndpoints(ctx, d.implicitAdmin(), d.Endpoints, err); final || left <= 0 {
			return nil, err
		}
		if !notified {
			go d.env.Warnf("not connected yet, retrying for up to %v: %s", left.Round(100*time.Millisecond), exit.OneLine(err)) // stderr may block
		}
	}
}

// checkBare fails a command that has neither addresses nor credentials, if this machine's node requires TLS. Unlike
// an operator command, it does not borrow the node's certificate; see explainDefaultEndpoints.
func (d *Dialer) checkBare(ctx context.Context) error {
	if !slices.Equal(d.Endpoints, DevAddrs(DevBasePort, ClientPort)) || d.Files.Given() || d.nodeFiles.Given() {
		return nil
	}
	const remedy = `load a holdfast.env from "holdfast setup", or set --tls-ca, your credentials and --endpoints`
	if node := SecuredNode(ctx, d.env); node != nil && node.ClientTLS {
		return exit.Errorf(exit.Unavailable, "this machine's node requires TLS: to use cluster %s, %s %s", node.Cluster, remedy, node.ClientAddr)
	}
	// A node whose configuration is not known. With all of "holdfast dev --tls" running, Dial fails at once by itself.
	if allRefuse(ctx, d.Endpoints[1:]) && SpeaksTLS(ctx, DevAddrs(DevBasePort, AdminPort)[0]) && SpeaksTLS(ctx, d.Endpoints[0]) {
		return exit.Errorf(exit.Unavailable, "this machine's node requires TLS: %s", remedy)
	}
	return nil
}

// With calls f with a client. A signal cancels ctx and sets the exit code to 128+n.
func (d *Dialer) With(ctx context.Context, f func(context.Context, *client.Client) error) error {
	return d.WithUntil(ctx, time.Time{}, f)
}

// WithUntil is With for commands that wait for a lock; see DialUntil.
func (d *Dialer) WithUntil(ctx context.Context, until time.Time, f func(context.Context, *client.Client) error, opts ...client.Option) error {
	ctx, stop := cli.Interruptible(ctx)
	defer stop()
	cluster := ""
	cl, err := d.DialUntil(ctx, until, opts...)
	if err == nil {
		defer cl.Close()
		err = f(ctx, cl)
		cluster = cl.Cluster().Name
	}
	if cause := cli.Interrupted(ctx); err != nil && cause != nil && !errors.Is(err, client.ErrIndeterminate) {
		return cause
	}
	return InCluster(cluster, err)
}

// implicitAdmin returns a client of the valid addresses that an operator command would use without --admin-endpoints.
func (d *Dialer) implicitAdmin() *adminclient.Client {
	var admins []string
	list := d.env.Getenv("HOLDFAST_ADMIN_ENDPOINTS")
	if list == "" && !d.PlaintextSecret() {
		admins = DevAddrs(DevBasePort, AdminPort)
	}
	for _, item := range clientconf.SplitEndpoints(list) {
		if addr, err := adminclient.NormalizeEndpoint(item); err == nil {
			admins = append(admins, addr)
		}
	}
	return d.Admin(admins...)
}

// ClusterSuffix returns the end of a message that names the cluster. The name is empty if no node has told it.
func ClusterSuffix(name string) string {
	if name == "" {
		return ""
	}
	return " (cluster " + name + ")"
}

// InCluster adds the cluster's name to the message of err, if it has one.
func InCluster(name string, err error) error {
	e := exit.Of(err)
	if e.Text == "" {
		return err
	}
	e.Text += ClusterSuffix(name)
	return &e
}
