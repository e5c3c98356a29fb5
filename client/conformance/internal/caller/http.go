package caller

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"
)

// HTTP returns a Locker that uses the HTTP API at the given addresses. It does not renew its locks.
func HTTP(endpoints []string) (Locker, error) {
	api := &httpAPI{
		endpoints: endpoints,
		client:    &http.Client{Timeout: 40 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 1024}},
	}
	api.leader.Store(endpoints[0])
	return func(key string, lease time.Duration, f func(uint64)) error {
		var grant struct {
			Token uint64 `json:"token,string"`
		}
		if err := api.post("acquire", map[string]any{"key": key, "lease": lease.Seconds()}, &grant); err != nil {
			return err
		}
		f(grant.Token)
		return api.post("release", map[string]any{"key": key, "token": fmt.Sprint(grant.Token)}, &struct{}{})
	}, nil
}

type httpAPI struct {
	endpoints []string
	client    *http.Client
	leader    atomic.Value // the address to try next
}

// post sends one request and follows redirects. After a failure, the next request goes to a random node.
func (a *httpAPI) post(route string, fields map[string]any, result any) (err error) {
	defer func() {
		if err != nil {
			a.leader.Store(a.endpoints[rand.N(len(a.endpoints))])
		}
	}()
	body, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	resp, err := a.client.Post(fmt.Sprintf("http://%s/v1/%s", a.leader.Load(), route), "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", route, resp.Status, bytes.TrimSpace(body))
	}
	a.leader.Store(resp.Request.URL.Host)
	return json.Unmarshal(body, result)
}
