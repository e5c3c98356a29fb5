//go:build integration

package clustertest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// recordVersion2 uses the commands and flags that came with version 2 of the protocol.
func (s *surface) recordVersion2() {
	s.recordVariables("lock", "env", "--limit", "2", "--value", "v", "--", "env")
	s.recordVariables("lock", "env1", "env2", "--", "env")
	s.recordLines(strings.NewReplacer("TOKEN", s.token("acquire", "pool", "--limit", "3", "--lease", "1h", "--value", "v")),
		"acquire pool --limit 3 --lease 1h -o json", "acquire read --shared --lease 1h -o json", "query pool -o json",
		"acquire pool --lease 15s --wait 0s -E 0", "lock pool --wait 0s -E 9 -- true", "lock once --at-least 1h -- true",
		"lock once --wait 0s -- true", "keep pool TOKEN --lease 2h -o json", "break pool", "locks -o json",
		"release pool TOKEN --after 1h -o json", "break pool --graceful=false --token TOKEN -o json", "status -o json",
		"query pool --cluster-name another", "acquire pool --lease 15s --shared --limit 2")
}

// recordHTTP records the status, error code and JSON of requests to the HTTP API.
func (s *surface) recordHTTP(leader, follower *Node) {
	s.request(follower, "POST", "/v1/acquire", `{"key": "http"}`, "")
	s.request(follower, "GET", "/v1/leader", "", "")
	token := s.request(leader, "POST", "/v1/acquire", `{"key": "http", "lease": "1h", "limit": 2, "value": "v", "label": "l"}`, "")
	for _, line := range []string{
		`POST /v1/acquire {"key": "http", "wait": 0}`,
		`POST /v1/acquire {"key": "http-read", "shared": true, "wait": "500ms", "lease": 1.5}`,
		`POST /v1/acquire {"key": "http", "unknown": 1}`,
		`POST /v1/renew {"key": "http", "token": "TOKEN", "lease": "30"}`,
		`POST /v1/renew {"key": "http", "token": 1, "lease": 30}`,
		`GET /v1/holders?key=http&wait=0`,
		`GET /v1/holders?key=http&cluster_id=0123456789abcdef0123456789abcdef`,
		`POST /v1/release {"key": "http", "token": TOKEN, "delay": "1h"}`,
		`POST /v1/release {"key": "http", "token": "TOKEN"}`,
		`GET /v1/leader`, `HEAD /v1/leader`, `HEAD /v1/openapi.json`, `GET /v1/acquire`, `GET /unknown`,
	} {
		method, rest, _ := strings.Cut(line, " ")
		path, body, _ := strings.Cut(rest, " ")
		s.request(leader, method, path, body, token)
	}
}

// request sends one request with token in place of TOKEN, and returns the token in the response, if any.
func (s *surface) request(n *Node, method, path, body, token string) string {
	s.t.Helper()
	req, err := http.NewRequest(method, "http://"+n.HTTP+path, strings.NewReader(strings.ReplaceAll(body, "TOKEN", token)))
	if err != nil {
		s.t.Fatal(err)
	}
	req.Close = true
	resp, err := (&http.Transport{}).RoundTrip(req.WithContext(s.t.Context())) // follows no redirect
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	var fields struct{ Code, Token string }
	_ = json.Unmarshal(text, &fields) // the response to HEAD has no body
	source := strings.TrimSpace(fmt.Sprintf("HTTP %d %s to %s %s %s", resp.StatusCode, fields.Code, method, path, body))
	s.add("%s", source)
	s.recordJSON(source, string(text))
	return fields.Token
}
