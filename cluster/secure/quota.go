package secure

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-lock/holdfast/internal/bytesize"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/yamlfile"
)

// Quota limits what one identity may take up. A field without a limit has its type's highest value.
type Quota struct {
	Grants   int
	Bytes    int // of its grants, waiters and watchers
	Waiters  int
	Lease    time.Duration // the longest lease or delayed release
	Sessions int           // on each node
}

var noQuota = Quota{Grants: math.MaxInt, Bytes: math.MaxInt, Waiters: math.MaxInt, Lease: math.MaxInt64, Sessions: math.MaxInt}

// Quota returns the limits of an identity. There are none without an access file, or for an identity that
// it does not list, which may do nothing anyway.
func (a *Access) Quota(identity string) Quota {
	if a != nil {
		if c := a.rules.Load().clients[identity]; c != nil {
			return c.quota
		}
	}
	return noQuota
}

// quotaDoc has the values of a quota in the file. A key that is left out is nil, and inherits its value.
type quotaDoc struct {
	Grants, Bytes, Waiters, Lease, Sessions *yaml.Node
}

// over returns q with the limits that d sets.
func (d *quotaDoc) over(q Quota) (Quota, error) {
	for _, err := range []error{
		parseLimit(&q.Grants, noQuota.Grants, d.Grants, parseCount, "grants must be a number such as 10000"),
		parseLimit(&q.Bytes, noQuota.Bytes, d.Bytes, bytesize.Parse, "bytes must be a size such as 16MiB"),
		parseLimit(&q.Waiters, noQuota.Waiters, d.Waiters, parseCount, "waiters must be a number such as 1000"),
		parseLimit(&q.Sessions, noQuota.Sessions, d.Sessions, parseCount, "sessions must be a number such as 500"),
		parseLimit(&q.Lease, noQuota.Lease, d.Lease, parseLease, "lease must be a duration of 1s or more, such as 10m"),
	} {
		if err != nil {
			return q, err
		}
	}
	return q, nil
}

// parseLimit sets a limit from n, if the file has that key. Its error does not quote the value, which may be a
// misplaced secret.
func parseLimit[T any](limit *T, unlimited T, n *yaml.Node, parse func(string) (T, error), want string) (err error) {
	if n == nil { // the key is absent, so the inherited limit stays
		return nil
	}

	n = yamlfile.Resolve(n)
	switch {
	case strings.EqualFold(n.Value, "unlimited"):
		*limit = unlimited
	default:
		if *limit, err = parse(n.Value); err != nil {
			return fmt.Errorf("line %d: %s, or unlimited", n.Line, want)
		}
	}
	return nil
}

// parseCount also accepts 10_000, and the 1e+06 into which Helm turns a million.
func parseCount(text string) (int, error) {
	n, err := strconv.ParseFloat(strings.ReplaceAll(text, "_", ""), 64)
	isCount := n >= 0 && n <= math.MaxInt32 && n == math.Trunc(n)
	if err != nil || !isCount {
		return 0, strconv.ErrSyntax
	}
	return int(n), nil
}

func parseLease(text string) (time.Duration, error) {
	d, err := duration.Parse(text)
	if err == nil && d < time.Second {
		err = strconv.ErrRange
	}
	return d, err
}
