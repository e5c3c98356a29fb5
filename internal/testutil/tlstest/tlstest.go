// Package tlstest is a TLS client for tests that decide how its records reach the server. Unlike crypto/tls, it can
// also request a key update.
package tlstest

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"io"
	"net"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// Versions are the TLS versions that a node supports.
var Versions = []uint16{tls.VersionTLS12, tls.VersionTLS13}

// Record types and sizes, from RFC 8446.
const (
	typeAlert     = 21
	typeHandshake = 22
	typeData      = 23
	maxPlaintext  = 16 << 10
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Port returns a client port that accepts all Versions and asks for no certificate.
func Port(t testing.TB) *secure.Port {
	ca := must(secure.NewCA("test", 24*time.Hour))
	files := must(must(ca.Node("n1", nil, 24*time.Hour)).Save(t.TempDir(), "n1"))
	return must((&secure.Reloader{}).Port("client", files, secure.Required, Versions[0]))
}

// Client is the client's side of a TLS connection. Close sends no close_notify.
type Client struct {
	net.Conn // the socket
	tls      *tls.Conn
	tap      *tap
	keys     *trafficKeys // for sending; nil before TLS 1.3, where crypto/tls encrypts
}

// tap is the connection beneath crypto/tls.
type tap struct {
	net.Conn
	in  io.Reader
	out io.Writer
}

func (t *tap) Read(p []byte) (int, error)       { return t.in.Read(p) }
func (t *tap) Write(p []byte) (int, error)      { return t.out.Write(p) }
func (t *tap) SetWriteDeadline(time.Time) error { return nil }

var clientSecret = regexp.MustCompile(`CLIENT_TRAFFIC_SECRET_0 \w+ (\w+)`)

// Handshake connects to the server behind socket, without verifying it.
func Handshake(t testing.TB, socket net.Conn, version uint16) *Client {
	t.Helper()
	var keyLog bytes.Buffer
	c := &Client{Conn: socket, tap: &tap{Conn: socket, in: socket, out: socket}}
	c.tls = tls.Client(c.tap, &tls.Config{
		MinVersion: version, MaxVersion: version, InsecureSkipVerify: true,
		DynamicRecordSizingDisabled: true, KeyLogWriter: &keyLog,
	})
	if err := c.tls.Handshake(); err != nil {
		t.Fatal(err)
	}
	c.tap.out = io.Discard // its alerts would not fit in with the records that a test sends
	if version == tls.VersionTLS13 {
		if c.tls.ConnectionState().CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
			t.Skip("needs a CPU with AES instructions")
		}
		c.keys = newTrafficKeys(must(hex.DecodeString(clientSecret.FindStringSubmatch(keyLog.String())[1])))
	}
	return c
}

func (c *Client) Read(p []byte) (int, error) { return c.tls.Read(p) }

func (c *Client) Write(p []byte) (int, error) {
	if _, err := c.Conn.Write(c.Seal(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Open returns the data of the complete records in ciphertext, which is the rest of the server's output.
func (c *Client) Open(ciphertext []byte) []byte {
	c.tap.in = bytes.NewReader(ciphertext)
	data, _ := io.ReadAll(c.tls)
	return data
}

// Seal returns data in as few records as possible. The caller sends all records in the order of their creation.
func (c *Client) Seal(data []byte) (records []byte) {
	if c.keys == nil {
		return c.capture(func() { must(c.tls.Write(data)) })
	}
	for chunk := range slices.Chunk(data, maxPlaintext) {
		records = append(records, c.keys.seal(typeData, chunk)...)
	}
	return records
}

// CloseNotify returns the record that ends the client's output.
func (c *Client) CloseNotify() []byte {
	if c.keys == nil {
		return c.capture(func() { _ = c.tls.CloseWrite() })
	}
	return c.keys.seal(typeAlert, []byte{1, 0})
}

// KeyUpdate returns a record that changes the client's keys and makes the server change its own. Before TLS 1.3
// there is none.
func (c *Client) KeyUpdate() []byte {
	if c.keys == nil {
		return nil
	}
	record := c.keys.seal(typeHandshake, []byte{24, 0, 0, 1, 1})
	c.keys = newTrafficKeys(expandLabel(c.keys.secret, "traffic upd", sha256.Size))
	return record
}

func (c *Client) capture(write func()) []byte {
	var records bytes.Buffer
	c.tap.out = &records
	write()
	return records.Bytes()
}

// trafficKeys protects the records of one direction of TLS 1.3, by sections 5.2, 5.3 and 7 of RFC 8446.
type trafficKeys struct {
	secret   []byte
	aead     cipher.AEAD
	iv       []byte
	sequence uint64
}

func newTrafficKeys(secret []byte) *trafficKeys {
	aead := must(cipher.NewGCM(must(aes.NewCipher(expandLabel(secret, "key", 16)))))
	return &trafficKeys{secret: secret, aead: aead, iv: expandLabel(secret, "iv", aead.NonceSize())}
}

func expandLabel(secret []byte, label string, length int) []byte {
	label = "tls13 " + label
	info := string([]byte{0, byte(length), byte(len(label))}) + label + "\x00"
	return must(hkdf.Expand(sha256.New, secret, info, length))
}

func (k *trafficKeys) seal(recordType byte, data []byte) []byte {
	nonce := slices.Clone(k.iv)
	binary.BigEndian.PutUint64(nonce[4:], binary.BigEndian.Uint64(nonce[4:])^k.sequence)
	k.sequence++
	inner := slices.Concat(data, []byte{recordType})
	header := binary.BigEndian.AppendUint16([]byte{typeData, 3, 3}, uint16(len(inner)+k.aead.Overhead()))
	return slices.Concat(header, k.aead.Seal(nil, nonce, inner, header))
}
