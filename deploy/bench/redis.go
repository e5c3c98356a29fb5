package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha1"
	"crypto/tls"
	"fmt"
	"net"
	"strconv"
)

// redis is a single Redis process, without replication.
type redis struct {
	fsync  bool        // whether it fsyncs every write before it replies; otherwise it writes nothing to disk
	issuer string      // the holdfast binary that issues its certificates for mutual TLS; empty for plain TCP
	tls    *tls.Config // of the clients
}

func (r *redis) start(ctx context.Context, d *deployment) (err error) {
	argv := []string{d.path, "--bind", d.servers[0].ip, "--port", strconv.Itoa(d.port), "--save", ""}
	if r.fsync {
		argv = append(argv, "--appendonly", "yes", "--appendfsync", "always")
	}
	if r.issuer != "" {
		r.tls, err = d.issueCertificates(ctx, r.issuer)
		if err != nil {
			return err
		}
		cert, key := certFiles(nodeName(0))
		argv = append(argv, "--port", "0", "--tls-port", strconv.Itoa(d.port), "--tls-auth-clients", "yes",
			"--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", caFile)
	}
	return d.startServer(0, argv...)
}

// releaseScript deletes the key only if it still has the caller's token.
const releaseScript = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`

func (r *redis) leads(ctx context.Context, d *deployment, i int) bool {
	conn, err := r.connect(ctx, d, i)
	if err == nil {
		conn.close()
	}
	return err == nil
}

func (r *redis) connect(ctx context.Context, d *deployment, i int) (connection, error) {
	return connectRedis(ctx, d, d.addr(i, 0), r.tls)
}

func (r *redis) libraries() []library {
	endpoint := redisEndpoint(func(d *deployment) (string, *tls.Config) { return d.addr(0, 0), r.tls })
	return []library{endpoint.goRedis(), endpoint.rueidis()}
}

func connectRedis(ctx context.Context, d *deployment, addr string, config *tls.Config) (connection, error) {
	conn, err := d.dialServer(ctx, addr, config)
	if err != nil {
		return nil, err
	}
	if err := loadScript(ctx, conn); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return &rawConn{conn, &redisCodec{}}, nil
}

func loadScript(ctx context.Context, conn net.Conn) error {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := conn.Write(appendBulk([]byte("*3\r\n$6\r\nSCRIPT\r\n$4\r\nLOAD\r\n"), []byte(releaseScript))); err != nil {
		return err
	}
	replies := bufio.NewReader(conn)
	if line, err := replies.ReadString('\n'); err != nil {
		return err
	} else if line[0] != '$' {
		return fmt.Errorf("load the release script: %q", line)
	}
	_, err := replies.ReadString('\n') // the script's hash
	return err
}

// redisCodec locks with SET NX PX and unlocks with releaseScript. An acquire cannot wait, so Redis is
// left out of the rows with shared keys.
type redisCodec struct {
	pending []*caller // Redis replies in the order of the requests
	next    int       // index in pending of the caller that the next reply answers
}

// The constant parts of the two commands.
var (
	setPrefix     = "*6\r\n$3\r\nSET\r\n"
	setSuffix     = appendBulk([]byte("$2\r\nNX\r\n$2\r\nPX\r\n"), []byte(strconv.Itoa(leaseSeconds*1000)))
	evalshaPrefix = fmt.Sprintf("*5\r\n$7\r\nEVALSHA\r\n$40\r\n%x\r\n$1\r\n1\r\n", sha1.Sum([]byte(releaseScript)))
)

func appendBulk(dst, s []byte) []byte {
	dst = strconv.AppendInt(append(dst, '$'), int64(len(s)), 10)
	return append(append(append(dst, "\r\n"...), s...), "\r\n"...)
}

// appendCommand appends prefix, the caller's key and its token, and queues the caller for the reply.
func (r *redisCodec) appendCommand(dst []byte, prefix string, c *caller) []byte {
	if r.next > len(r.pending)/2 {
		r.pending, r.next = append(r.pending[:0], r.pending[r.next:]...), 0
	}
	r.pending = append(r.pending, c)
	var token [16]byte
	return appendBulk(appendBulk(append(dst, prefix...), c.key), strconv.AppendUint(token[:0], c.owner(), 16))
}

func (r *redisCodec) appendAcquire(dst []byte, c *caller) []byte {
	return append(r.appendCommand(dst, setPrefix, c), setSuffix...)
}

func (r *redisCodec) appendRelease(dst []byte, c *caller) []byte {
	return r.appendCommand(dst, evalshaPrefix, c)
}

func (r *redisCodec) decode(buf []byte, _ []caller) (*caller, int, error) {
	n := bytes.IndexByte(buf, '\n') + 1
	if n == 0 {
		return nil, 0, nil
	}
	if r.next < len(r.pending) {
		c := r.pending[r.next]
		if c.held && string(buf[:n]) == ":1\r\n" || !c.held && string(buf[:n]) == "+OK\r\n" {
			r.next++
			return c, n, nil
		}
	}
	return nil, 0, fmt.Errorf("unexpected reply %q", buf[:n])
}
