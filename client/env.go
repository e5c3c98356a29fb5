package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

// OpenFromEnv is like [Open], but takes its settings from the variables that the holdfast command reads:
//
//	HOLDFAST_ENDPOINTS        the nodes' client addresses, separated by commas or white space; required
//	HOLDFAST_TLS_CA           a CA file, or "system"; enables TLS
//	HOLDFAST_TLS_CERT         a client certificate file
//	HOLDFAST_TLS_KEY          its private key file
//	HOLDFAST_SECRET_FILE      a file that contains the secret
//	HOLDFAST_CLUSTER_NAME     see [WithClusterName]
//	HOLDFAST_CONNECT_TIMEOUT  a duration such as 3s; see [WithDialTimeout]
//
// An empty variable counts as unset, and opts take precedence. The files are read again for each connection, so
// they can be rotated. While one is missing or invalid, the client uses its last valid version, and warns once if it is
// a TLS file. So deleting the files does not end a running client's access; revoke its certificate or secret instead.
func OpenFromEnv(ctx context.Context, opts ...Option) (*Client, error) {
	endpoints, fromEnv, err := readEnv(os.Getenv, opts)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	return Open(ctx, endpoints, append(fromEnv, opts...)...)
}

// environment looks up a variable.
type environment func(name string) string

// text drops the carriage return that an environment file with CRLF leaves on each value.
func (e environment) text(name string) string { return strings.TrimRight(e(name), "\r\n") }

// path expands ~/, which no shell has done for an environment file. It makes the path absolute, because the
// program may change its working directory before the file is read again.
func (e environment) path(name string) (string, error) {
	path := e.text(name)
	isKeyword := path == clientconf.SystemCAs && name == "HOLDFAST_TLS_CA"
	if path == "" || isKeyword {
		return path, nil
	}

	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(path, "~/") {
		path = filepath.Join(home, path[2:])
	}
	if err := redact.CheckPaths(path); err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	if abs, err := filepath.Abs(path); err == nil {
		return abs, nil
	}
	return path, nil
}

// readEnv returns the endpoints and options that the variables specify. The caller's options decide which
// endpoints are valid.
func readEnv(env environment, callers []Option) (endpoints []string, opts []Option, err error) {
	endpoints = clientconf.SplitEndpoints(env("HOLDFAST_ENDPOINTS"))
	if len(endpoints) == 0 {
		return nil, nil, errors.New("HOLDFAST_ENDPOINTS is not set: list the nodes' client addresses, for example 127.0.0.1:7420")
	}

	var given config
	for _, o := range callers {
		o(&given)
	}
	if _, err := given.normalizeEndpoints(endpoints); err != nil {
		return nil, nil, fmt.Errorf("HOLDFAST_ENDPOINTS: %w", err)
	}

	opts = []Option{WithClusterName(env.text("HOLDFAST_CLUSTER_NAME"))}
	if text := env.text("HOLDFAST_CONNECT_TIMEOUT"); text != "" {
		timeout, err := duration.Parse(text)
		if err == nil && timeout == 0 {
			err = errors.New("it is 0")
		}
		if err != nil {
			return nil, nil, fmt.Errorf("HOLDFAST_CONNECT_TIMEOUT: %w; use a positive duration, such as 3s", err)
		}
		opts = append(opts, WithDialTimeout(timeout))
	}

	// Try the files here, so that an error names its variable. They are ignored if one of the caller's options
	// replaces them.
	ca, caErr := env.path("HOLDFAST_TLS_CA")
	cert, certErr := env.path("HOLDFAST_TLS_CERT")
	key, keyErr := env.path("HOLDFAST_TLS_KEY")
	if err := cmp.Or(caErr, certErr, keyErr); err != nil && given.tls == nil {
		return nil, nil, err
	}
	wantsTLS := ca != "" || cert != "" || key != ""
	if wantsTLS && given.tls == nil {
		files, err := clientconf.FollowTLS(ca, cert, key)
		if err != nil {
			return nil, nil, fmt.Errorf("HOLDFAST_TLS_CA, HOLDFAST_TLS_CERT, HOLDFAST_TLS_KEY: %w", err)
		}
		opts = append(opts, WithTLSFrom(files.Config))
	}

	file, err := env.path("HOLDFAST_SECRET_FILE")
	if err != nil && given.secret == nil {
		return nil, nil, err
	}
	if file != "" && given.secret == nil {
		secret, err := clientconf.FollowSecret(file)
		if err != nil {
			return nil, nil, fmt.Errorf("HOLDFAST_SECRET_FILE: %w", err)
		}
		opts = append(opts, WithSecretFrom(secret))
	}
	return endpoints, opts, nil
}
