package main

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// floor measures the three steps that no replicated, durable acquire can avoid, while the servers are
// idle.
func (d *deployment) floor(ctx context.Context) (figures, error) {
	leader, err := d.leader(ctx)
	if err != nil {
		return nil, err
	}
	client, err1 := echoTime(ctx, d.client, d.servers[leader])
	peer, err2 := echoTime(ctx, d.servers[leader], d.servers[(leader+1)%members])
	fsync, err3 := fsyncTime(filepath.Join(d.dir, "fsync-probe"))
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	return figures{clientRoundTrip: client, peerRoundTrip: peer, oneFsync: fsync, floorSum: client + peer + fsync}, nil
}

// probes is the number of samples for each step of the floor.
const probes = 200

// medianTime returns the median duration of step, in milliseconds.
func medianTime(step func(i int) error) (float64, error) {
	times := make([]float64, probes)
	for i := range times {
		start := time.Now()
		if err := step(i); err != nil {
			return 0, err
		}
		times[i] = millis(time.Since(start))
	}
	return median(times), nil
}

// echoTime measures the round trip of a small message on a TCP connection.
func echoTime(ctx context.Context, from, to *host) (float64, error) {
	var listener net.Listener
	if err := to.do(func() (err error) {
		listener, err = net.Listen("tcp", to.ip+":0")
		return err
	}); err != nil {
		return 0, err
	}
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.Copy(struct{ io.Writer }{conn}, struct{ io.Reader }{conn}) // the wrappers prevent splice
		}
	}()
	conn, err := from.dial(ctx, listener.Addr().String())
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(requestTimeout))
	message := make([]byte, 32)
	return medianTime(func(int) error {
		if _, err := conn.Write(message); err != nil {
			return err
		}
		_, err := io.ReadFull(conn, message)
		return err
	})
}

// fsyncTime measures the cheapest durable write: a small write and fdatasync in a file whose blocks are
// already written, so that no metadata changes.
func fsyncTime(path string) (float64, error) {
	file, err := os.Create(path)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	record := make([]byte, 128)
	for range probes { // one large write would create large folios, which are slower to flush
		if _, err := file.Write(record); err != nil {
			return 0, err
		}
	}
	if err := file.Sync(); err != nil {
		return 0, err
	}
	record[0] = 1
	return medianTime(func(i int) error {
		if _, err := file.WriteAt(record, int64(i*len(record))); err != nil {
			return err
		}
		return syscall.Fdatasync(int(file.Fd()))
	})
}
