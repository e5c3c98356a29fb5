package caller

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"
)

// HTTP returns a Client that uses the HTTP API at the given addresses. It neither renews its locks nor repeats a request.
func HTTP(endpoints []string) (Client, error) {
	api := newHTTPAPI(endpoints)
	return Client{api.withLock, api.once}, nil
}

func (a *httpAPI) withLock(key string, lease time.Duration, f func(uint64)) error {
	var grant httpGrant
	if err := a.post("acquire", map[string]any{"key": key, "lease": lease.Seconds()}, &grant); err != nil {
		return err
	}
	f(grant.Token)
	return a.post("release", map[string]any{"key": key, "token": fmt.Sprint(grant.Token)}, &struct{}{})
}

func (a *httpAPI) once(key string, period time.Duration) (ran bool, err error) {
	var grant httpGrant
	err = a.post("acquire", map[string]any{"key": key, "once": period.Seconds()}, &grant)
	if errors.Is(err, errCompleted) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	report := map[string]any{"key": key, "token": fmt.Sprint(grant.Token), "once": period.Seconds(), "result": "succeeded"}
	return true, a.post("release", report, &struct{}{})
}

var errCompleted = errors.New("the job is complete")

type httpGrant struct {
	Token uint64 `json:"token,string"`
}

type httpAPI struct {
	endpoints []string
	client    *http.Client
	leader    atomic.Value // the address to try next
}

func newHTTPAPI(endpoints []string) *httpAPI {
	api := &httpAPI{
		endpoints: endpoints,
		client:    &http.Client{Timeout: 40 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 1024}},
	}
	api.leader.Store(endpoints[0])
	return api
}

// post sends one request and follows redirects. After a failure, the next request goes to a random node.
func (a *httpAPI) post(route string, fields map[string]any, result any) (err error) {
	defer func() {
		if err != nil && !errors.Is(err, errCompleted) {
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
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusGone {
		return fmt.Errorf("%s: %s: %s", route, resp.Status, bytes.TrimSpace(body))
	}
	a.leader.Store(resp.Request.URL.Host)
	if resp.StatusCode == http.StatusGone {
		return errCompleted
	}
	return json.Unmarshal(body, result)
}
