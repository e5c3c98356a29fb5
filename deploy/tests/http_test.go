//go:build integration

package tests

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

var oneShotClient = &http.Client{Timeout: waitTimeout, Transport: &http.Transport{DisableKeepAlives: true}}

// lockOverHTTP takes a read lock, so that a repetition after a lost response does not wait.
func lockOverHTTP(cl *http.Client, url, key string) error {
	resp, err := cl.Post(url+"/v1/acquire", "application/json", strings.NewReader(fmt.Sprintf(`{"key":%q,"shared":true}`, key)))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
		return fmt.Errorf("acquire at %s: %s %s", url, resp.Status, body)
	}
	return nil
}

// described sends requests and validates them and their responses against an OpenAPI description.
type described struct {
	t   *testing.T
	doc *openapi3.T
}

func loadDescription(t *testing.T, addr string) described {
	t.Helper()
	resp, err := oneShotClient.Get("http://" + addr + "/v1/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	doc, err := openapi3.NewLoader().LoadFromIoReader(resp.Body)
	if err == nil {
		err = doc.Validate(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	// Clients must accept new fields, but the server must send none that is not described.
	for _, schema := range doc.Components.Schemas {
		if len(schema.Value.Properties) > 0 {
			schema.Value.AdditionalProperties.Has = new(false)
		}
	}
	return described{t, doc}
}

// call sends a POST of the body, or a GET if that is empty. The description must reject exactly the requests
// that get a 400. headers are pairs of names and values.
func (d described) call(status int, addr, path, body string, headers ...string) (fields map[string]any) {
	d.t.Helper()
	check := func(err error) {
		d.t.Helper()
		if err != nil {
			d.t.Fatalf("%s %.80s: %v", path, body, err)
		}
	}
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	req, err := http.NewRequest(method, "http://"+addr+"/v1/"+path, strings.NewReader(body))
	check(err)
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	item := d.doc.Paths.Find(req.URL.Path)
	input := &openapi3filter.RequestValidationInput{
		Request: req, Route: &routers.Route{Spec: d.doc, PathItem: item, Method: method, Operation: item.GetOperation(method)},
		Options: &openapi3filter.Options{IncludeResponseStatus: true, SkipSettingDefaults: true, AuthenticationFunc: openapi3filter.NoopAuthenticationFunc},
	}
	if err := openapi3filter.ValidateRequest(d.t.Context(), input); (err != nil) != (status == http.StatusBadRequest) {
		d.t.Errorf("%s %.80s: want status %d, but the description says: %v", path, body, status, err)
	}
	resp, err := oneShotClient.Transport.RoundTrip(req)
	check(err)
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	check(err)
	if resp.StatusCode != status {
		d.t.Fatalf("%s %.80s: got %d %s, want %d", path, body, resp.StatusCode, raw, status)
	}
	check(openapi3filter.ValidateResponse(d.t.Context(), &openapi3filter.ResponseValidationInput{
		RequestValidationInput: input, Status: status, Header: resp.Header, Body: io.NopCloser(bytes.NewReader(raw)), Options: input.Options,
	}))
	check(json.Unmarshal(raw, &fields))
	return fields
}

func TestOpenAPI(t *testing.T) {
	t.Parallel()
	c := clustertest.StartHTTP(t, 3, append([]string{"--max-holders-per-key", "20"}, relaxedFlags...)...)
	leader := c.WaitReady()
	at, follower := leader.HTTP, c.Others(leader)[0]
	d := loadDescription(t, at)

	token := d.call(200, at, "acquire", `{"key":"k","wait":0,"lease":"1m","limit":1,"label":"l"}`)["token"].(string)
	version := d.call(200, at, "holders?key=k", "")["version"].(string)
	d.call(200, at, "holders?key=k&wait=10ms&version="+version, "")
	d.call(409, at, "acquire", `{"key":"k","wait":0.01}`)
	d.call(200, at, "renew", `{"key":"k","lease":60,"token":`+token+`}`)
	d.call(200, at, "release", `{"key":"k","delay":"1s","token":"`+token+`"}`)
	d.call(409, at, "release", `{"key":"k","token":"`+token+`"}`)
	d.call(409, at, "renew", `{"key":"k","lease":60,"token":"`+token+`"}`)
	for _, result := range []string{"failed", "succeeded"} {
		run := d.call(200, at, "acquire", `{"key":"job","once":"1h"}`)["token"].(string)
		d.call(200, at, "release", `{"key":"job","once":3600,"result":"`+result+`","token":"`+run+`"}`)
	}
	d.call(410, at, "acquire", `{"key":"job","once":"1h"}`)
	d.call(400, at, "release", `{"key":"job","once":"1h","result":"ok","token":"1"}`)
	if rerun := c.CLI("break", "job.holdfast-once"); rerun.Wait(clustertest.Patience) != 0 {
		t.Fatalf("break the marker: %s", rerun.Err)
	}
	reader := `{"key":"rw","shared":true,"lease":"1h","value":"` + strings.Repeat("v", 1024) + `"}`
	var readers []string
	for range 20 {
		readers = append(readers, d.call(200, at, "acquire", reader)["token"].(string))
	}
	d.call(429, at, "acquire", reader)
	d.call(200, at, "holders?key=rw&after="+d.call(200, at, "holders?key=rw", "")["next"].(string), "")

	for _, body := range []string{`{}`, `{"key":""}`, `{"key":"k","ttl":5}`, `{"key":"k","limit":65536}`, `{"key":"k","wait":86401}`} {
		d.call(400, at, "acquire", body)
	}
	d.call(400, at, "renew", `{"key":"k","token":"1"}`)
	d.call(400, at, "release", `{"key":"k","token":"x"}`)
	d.call(400, at, "holders", "")
	d.call(403, at, "acquire", `{"key":"k"}`, "Origin", "null")
	d.call(412, at, "acquire", `{"key":"k"}`, "Holdfast-Cluster", "other")
	d.call(413, at, "acquire", `{"key":"k"}`+strings.Repeat(" ", 16<<10))
	d.call(200, at, "openapi.json", "")
	d.call(200, at, "leader", "")
	d.call(200, leader.Admin, "leader", "")
	d.call(503, follower.HTTP, "leader", "")
	d.call(503, follower.Admin, "leader", "")
	d.call(307, follower.HTTP, "acquire", `{"key":"k"}`)

	// While a key is held, the leader proposes ticks. An acquire that waits behind one is never proposed, and gets 503.
	for _, token := range readers {
		d.call(200, at, "release", `{"key":"rw","token":"`+token+`"}`)
	}
	token = d.call(200, at, "acquire", `{"key":"k","wait":"1m"}`)["token"].(string) // after the release's delay
	d.call(200, at, "release", `{"key":"k","token":"`+token+`"}`)
	for _, n := range c.Others(leader) {
		n.Kill()
	}
	d.call(504, at, "acquire", `{"key":"free"}`)
	d.call(503, at, "acquire", `{"key":"free"}`)
}
