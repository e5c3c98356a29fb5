//go:build !linux

package frontend

import "errors"

// readySet exists only on Linux. Elsewhere no poller starts, so none of the methods below is called.
type readySet struct{}

func newReadySet() (*readySet, error) { return nil, errors.ErrUnsupported }

func (*readySet) close()                {}
func (*readySet) add(*polledConn) error { return errors.ErrUnsupported }
func (*readySet) remove(*polledConn)    {}
func (*readySet) run(func(ids []int32)) {}

func (*polledConn) TryRead([]byte) (int, error)  { return 0, errors.ErrUnsupported }
func (*polledConn) TryWrite([]byte) (int, error) { return 0, errors.ErrUnsupported }
