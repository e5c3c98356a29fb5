package clientconf

import "errors"

// ErrStaleEndpoint accompanies client.ErrWrongCluster if another endpoint has presented the expected cluster name. The
// name is right then, and the address has probably been reused, so a command that may wait keeps trying.
var ErrStaleEndpoint = errors.New("stale endpoint")
