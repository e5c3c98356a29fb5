package redisgateway

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Limits of one command, and of all commands of a transaction together.
const (
	maxFrame = 32 << 10
	maxArgs  = 64
)

// A reply is nil, an int64, a string, a []reply or one of the types below.
type reply = any

type (
	status    string
	pairs     []reply // keys and values in turn; a map in RESP3
	nullArray struct{}
	// redisError is an error that Redis would return too. A script can catch it, and a transaction goes on.
	redisError string
	// refusal ends the whole script or transaction, with nothing committed.
	refusal string
	// protocolError is answered, and then the connection is closed.
	protocolError string
)

const replyOK = status("OK")

func (e refusal) Error() string       { return string(e) }
func (e protocolError) Error() string { return "ERR Protocol error: " + string(e) }

const purpose = "this is holdfast's Redis gateway, which serves only locks: one key at a time, taken with SET NX and a TTL, " +
	"then read, extended or deleted. Keep caches, queues and other data in Redis"

// refusef does not use the code ERR, which phpredis turns into false, so that its callers would take the lock for held.
func refusef(format string, args ...any) refusal {
	return refusal("HOLDFAST " + fmt.Sprintf(format, args...))
}

func unsupported(what string) refusal { return refusef("%s is not supported: %s", what, purpose) }

var errTooLarge = protocolError(fmt.Sprintf("a command may have %d arguments and %d bytes; %s", maxArgs, maxFrame, purpose))

// readCommand reads an array of bulk strings, or a line of words. The result is empty for an empty one.
func readCommand(r *bufio.Reader) ([]string, error) {
	line, err := readLine(r)
	if err != nil {
		return nil, err
	}
	if len(line) == 0 || line[0] != '*' {
		return inlineCommand(string(line))
	}

	n, ok := parseInt(string(line[1:]))
	switch {
	case !ok:
		return nil, protocolError("invalid multibulk length")
	case n > maxArgs:
		return nil, errTooLarge
	}

	args := make([]string, max(n, 0))
	room := maxFrame
	for i := range args {
		args[i], err = readBulk(r, room)
		if err != nil {
			return nil, err
		}
		room -= len(args[i])
	}
	return args, nil
}

func inlineCommand(line string) ([]string, error) {
	args := strings.Fields(line)
	switch {
	case len(args) > maxArgs:
		return nil, errTooLarge
	case strings.ContainsAny(line, `"'`):
		return nil, protocolError("quotes are not supported in inline commands")
	case len(args) == 3 && strings.HasPrefix(args[2], "HTTP/"): // a web page could put commands in the body
		return nil, protocolError("this port speaks the Redis protocol, not HTTP")
	}

	// A key and its value outlive the command in a recentGrant, and must not keep the whole line alive.
	for i := range args {
		args[i] = strings.Clone(args[i])
	}
	return args, nil
}

func readLine(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		return nil, errTooLarge
	}
	return bytes.TrimRight(line, "\r\n"), err
}

// readBulk reads a bulk string of at most room bytes.
func readBulk(r *bufio.Reader, room int) (string, error) {
	line, err := readLine(r)
	if err != nil {
		return "", err
	}
	if len(line) == 0 || line[0] != '$' {
		return "", protocolError(fmt.Sprintf("expected '$', got '%s'", line[:min(len(line), 1)]))
	}

	n, ok := parseInt(string(line[1:]))
	switch {
	case !ok || n < 0:
		return "", protocolError("invalid bulk length")
	case n > int64(room):
		return "", errTooLarge
	}

	var text strings.Builder // grows with what has arrived, not with what was announced
	for text.Len() < int(n) {
		part, err := r.Peek(min(int(n)-text.Len(), r.Size()))
		if err != nil {
			return "", err
		}
		text.Write(part)
		_, _ = r.Discard(len(part))
	}

	// Only the end of the line may follow the announced bytes.
	line, err = readLine(r)
	if err == nil && len(line) > 0 {
		err = protocolError("invalid bulk length")
	}
	return text.String(), err
}

// parseInt accepts only the canonical form of a number, as Redis does.
func parseInt(s string) (int64, bool) {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return n, false
	}

	digits := strings.TrimPrefix(s, "-")
	leadingZero := digits[0] == '0' && s != "0"
	return n, s[0] != '+' && !leadingZero
}

var oneLine = strings.NewReplacer("\r", " ", "\n", " ")

// appendReply appends r to b, in RESP2 or RESP3.
func appendReply(b []byte, r reply, resp3 bool) []byte {
	header := func(kind byte, n int64) {
		b = append(b, kind)
		b = strconv.AppendInt(b, n, 10)
		b = append(b, "\r\n"...)
	}
	line := func(kind byte, s string) {
		b = append(b, kind)
		b = append(b, oneLine.Replace(s)...) // errors quote input, and a line break would begin another reply
		b = append(b, "\r\n"...)
	}
	null := func(kind byte) {
		if resp3 {
			line('_', "")
		} else {
			header(kind, -1)
		}
	}

	var elements []reply
	switch r := r.(type) {
	case nil:
		null('$')
	case nullArray:
		null('*')
	case int64:
		header(':', r)
	case string:
		header('$', int64(len(r)))
		b = append(b, r...)
		b = append(b, "\r\n"...)
	case status:
		line('+', string(r))
	case redisError:
		line('-', string(r))
	case error:
		line('-', r.Error())
	case []reply:
		header('*', int64(len(r)))
		elements = r
	case pairs:
		elements = r
		if resp3 {
			header('%', int64(len(r)/2))
		} else {
			header('*', int64(len(r)))
		}
	default:
		panic(fmt.Sprintf("redisgateway: %T is not a reply", r))
	}

	for _, e := range elements {
		b = appendReply(b, e, resp3)
	}
	return b
}
