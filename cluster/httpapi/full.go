package httpapi

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"slices"
)

// refuse answers the first request of a connection over a session limit with busy, and executes nothing. It bypasses
// net/http's server, which would keep the connection for as long as an admitted one.
func (s *Server) refuse(conn io.ReadWriter, reason string) {
	req, err := http.ReadRequest(bufio.NewReader(io.LimitReader(conn, maxHeaderBytes)))
	if err != nil {
		return
	}
	path := otherRoute.path
	if slices.ContainsFunc(routes, func(rt route) bool { return rt.path == req.URL.Path }) {
		path = req.URL.Path
	}
	s.requests.WithLabelValues(path, busy.code).Inc()

	body, _ := json.Marshal(errorBody{busy.code, reason}) // it has only strings
	body = append(body, '\n')
	resp := http.Response{
		StatusCode: busy.status, ProtoMajor: 1, ProtoMinor: 1, Request: req, Close: true,
		Header: http.Header{"Retry-After": {retryAfter}}, Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
	setJSONHeaders(resp.Header)
	out := bufio.NewWriter(conn)
	if err := resp.Write(out); err == nil {
		_ = out.Flush()
	}
}
