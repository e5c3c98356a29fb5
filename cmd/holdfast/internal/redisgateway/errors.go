package redisgateway

import (
	"context"
	"errors"
	"strings"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/wire"
)

var (
	errConflict = errors.New("the key has changed")
	// errUnknown has a code that no driver retries.
	errUnknown     = errors.New("INDETERMINATE the outcome is unknown: do not use the lock, and do not repeat a plain DEL")
	errGone        = refusef("the caller has closed the connection; nothing was done")
	errLateRelease = unavailable("the release waited so long that the lock may be a newer one; nothing was done; " +
		"repeat it only if it checks the value, and this process has not locked the key again")
	errTimeout = unavailable("no leader has answered in time (see --command-timeout); nothing was done")
	// errMayHaveExpired is sent with the code HOLDFAST: see writer.mayResend.
	errMayHaveExpired = unavailable("no leader has answered, and a lock of this connection may have expired; " +
		"nothing was done: stop using the lock, and check that the gateway reaches a quorum")
)

// unavailable is the error of a command that was not executed, and may work later.
type unavailable string

func (e unavailable) Error() string { return "TRYAGAIN " + string(e) }

func isUnavailable(err error) bool {
	_, ok := errors.AsType[unavailable](err)
	return ok
}

func isWrongPassword(err error) bool {
	r, _ := errors.AsType[refusal](err)
	return strings.HasPrefix(string(r), "WRONGPASS")
}

func isForbidden(err error) bool {
	r, _ := errors.AsType[refusal](err)
	return strings.HasPrefix(string(r), "NOPERM")
}

// unconfirmed turns the error of a renewal that only confirms a read into that of the read.
func unconfirmed(err error) error {
	if errors.Is(err, errUnknown) {
		return unavailable("no quorum has confirmed the read")
	}
	return err
}

// translate turns an error of the Go client into one of this package.
func translate(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, client.ErrIndeterminate):
		return errUnknown
	case errors.Is(err, client.ErrNotHeld), errors.Is(err, client.ErrTimeout):
		return errConflict
	case errors.Is(err, context.Canceled):
		return errTimeout
	}

	refused, ok := errors.AsType[*wire.Refusal](err)
	switch {
	case ok && refused.Code == wire.CodeBadSecret:
		return refusal("WRONGPASS the password must be a holdfast secret: " + refused.Reason)
	case ok && refused.Code == wire.CodeForbidden && strings.HasPrefix(refused.Reason, "not authenticated"):
		return errNoAuth
	case ok && refused.Code == wire.CodeForbidden && strings.HasSuffix(refused.Reason, "requires TLS"): // the caller would blame its own connection
		return refusal("NOPERM the cluster's nodes require TLS: start the gateway with a client's holdfast.env, or with --tls-ca, --tls-cert and --tls-key")
	case ok && refused.Code == wire.CodeForbidden:
		return refusal("NOPERM " + refused.Reason)
	case ok:
		return refusef("%s", refused.Reason)
	case errors.Is(err, client.ErrRefused):
		return refusef("%v", err)
	}
	return unavailable("nothing was done: " + err.Error())
}
