//go:build !linux

package client

import "net"

func asSocket(conn net.Conn) net.Conn { return conn }
