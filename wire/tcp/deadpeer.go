package tcp

import (
	"net"
	"time"
)

// DeadPeerTimeout is how long a peer may leave all packets unacknowledged, keepalive probes included, before
// the connection is closed. A machine that loses power does not close its connections.
const DeadPeerTimeout = 10 * time.Second

// KeepAlive detects a dead peer on an idle connection. [SetUserTimeout] does so when data is in flight.
var KeepAlive = net.KeepAliveConfig{Enable: true, Idle: DeadPeerTimeout / 2, Interval: DeadPeerTimeout / 5, Count: 3}
