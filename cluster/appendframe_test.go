package cluster

//lint:file-ignore SA1019 raft still sets the field Leader, and the frames have all of them

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A request and an answer with something in every field, and their frames: nodes of other versions read them.
var (
	fullHeader  = raft.RPCHeader{ProtocolVersion: 3, ID: []byte("i"), Addr: []byte("ad")}
	fullRequest = raft.AppendEntriesRequest{
		RPCHeader: fullHeader, Leader: []byte("l"), Term: 5, PrevLogEntry: 6, PrevLogTerm: 4, LeaderCommitIndex: 2,
		Entries: []*raft.Log{
			{Index: 7, Term: 5, Type: raft.LogConfiguration, AppendedAt: time.Unix(9, 10).UTC(), Data: []byte("da"), Extensions: []byte("e")},
			{Index: 8, Term: 5},
		},
	}
	fullAnswer = raft.AppendEntriesResponse{RPCHeader: fullHeader, Term: 5, LastLog: 8, Success: true, NoRetryBackoff: true}
)

const (
	requestFrame = `0000007e 03 00000001 69 00000002 6164 00000001 6c
		0000000000000005 0000000000000006 0000000000000004 0000000000000002
		0000000000000007 0000000000000005 05 0000000000000009 0000000a 00000002 6461 00000001 65
		0000000000000008 0000000000000005 00 fffffff1886e0900 00000000 00000000 00000000`
	answerFrame = `00000022 00000000 03 00000001 69 00000002 6164 0000000000000005 0000000000000008 01 01`
)

func unhex(t testing.TB, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.Join(strings.Fields(s), ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestFramesOfLogMessages(t *testing.T) {
	t.Parallel()
	request, answer := unhex(t, requestFrame), unhex(t, answerFrame)
	if got := encodeAppend([]byte("of the last one"), &fullRequest); !bytes.Equal(got, request) {
		t.Errorf("request: %x", got)
	}
	if got := encodeAnswer(nil, raft.RPCResponse{Response: &fullAnswer}); !bytes.Equal(got, answer) {
		t.Errorf("answer: %x", got)
	}
	if got, err := decodeAppend(request[frameHead:]); err != nil || !reflect.DeepEqual(got, &fullRequest) {
		t.Errorf("request: %+v, %v", got, err)
	}
	for _, success := range []bool{true, false} {
		want, got := fullAnswer, fullAnswer
		want.Success, want.NoRetryBackoff = success, !success
		if err := decodeAnswer(encodeAnswer(nil, raft.RPCResponse{Response: &want})[frameHead:], &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("answer: %+v, %v", got, err)
		}
	}
}

// A field that a newer raft adds would be lost on the way, silently.
func TestFramesHaveAllOfRaftsFields(t *testing.T) {
	t.Parallel()
	for _, full := range []any{fullHeader, fullRequest, *fullRequest.Entries[0], fullAnswer} {
		for field, value := range reflect.ValueOf(full).Fields() {
			if value.IsZero() {
				t.Errorf("%T has a field %s, which the frames have not", full, field.Name)
			}
		}
	}
}

// Raft answers with an error beside a response that may say success, or without any.
func TestFailedLogMessageIsNoSuccess(t *testing.T) {
	t.Parallel()
	for _, answer := range []raft.RPCResponse{{Response: &fullAnswer, Error: errors.New("no")}, {Error: errors.New("")}, {}} {
		var got raft.AppendEntriesResponse
		if err := decodeAnswer(encodeAnswer(nil, answer)[frameHead:], &got); err == nil || got.Success {
			t.Errorf("%+v came as %+v, %v", answer, got, err)
		}
	}
}

func TestFramesCutShort(t *testing.T) {
	t.Parallel()
	for _, frame := range [][]byte{unhex(t, requestFrame), unhex(t, answerFrame)} {
		for cut := range frame {
			if _, err := readLogFrame(bytes.NewReader(frame[:cut])); err == nil {
				t.Errorf("%d bytes of %d are a frame", cut, len(frame))
			}
		}
	}
	if _, err := readLogFrame(bytes.NewReader([]byte{0xff, 0xff, 0xff, 0xff})); !errors.Is(err, errFrame) {
		t.Errorf("4 GiB are waited for: %v", err)
	}
}

// FuzzLogMessage: what is taken for a request or an answer is one, with nothing left over, and says the same when it is sent on.
func FuzzLogMessage(f *testing.F) {
	for _, frame := range [][]byte{unhex(f, requestFrame), unhex(f, answerFrame)} {
		for cut := frameHead; cut <= len(frame); cut++ {
			f.Add(frame[frameHead:cut])
		}
	}
	f.Add([]byte{3, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, body []byte) {
		if req, err := decodeAppend(body); err == nil {
			again := encodeAppend(nil, req)[frameHead:]
			if same, err := decodeAppend(again); err != nil || len(again) != len(body) || !reflect.DeepEqual(same, req) {
				t.Errorf("%+v became %+v, %v", req, same, err)
			}
		}
		var resp raft.AppendEntriesResponse
		if decodeAnswer(body, &resp) == nil && len(encodeAnswer(nil, raft.RPCResponse{Response: &resp})) != frameHead+len(body) {
			t.Errorf("%x passed for %+v", body, resp)
		}
	})
}
