package httpapi

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

func TestAcceptedInput(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		for lease, ms := range map[string]int{
			`30`: 30000, `"30"`: 30000, `"30s"`: 30000, `" 2 min "`: 120000, `1.5`: 1500, `1.0001`: 1001, `1e2`: 100000,
			`"1d"`: 86400000, `null`: 15000,
		} {
			s.do("acquire", fmt.Sprintf(`{"key":%q,"lease":%s}`, lease, lease)).want(200, fmt.Sprintf(`"lease_ms":%d,`, ms))
		}
		for _, kind := range []string{"application/x-www-form-urlencoded", "text/plain;charset=UTF-8", "application/json"} {
			s.do("acquire", "\ufeff{\r\n\"key\": \"k\", \"limit\": \"9\", \"shared\": false}\r\n", "Content-Type", kind).want(200)
		}
		s.do("acquire", `{"key":" \ud83d\ude00\uFFFD\u0000+"}`).want(200)
		s.do("holders?key=+%F0%9F%98%80%EF%BF%BD%00%2B", "").want(200, `"total":1`)
		escaped := func(n int) string { return strings.Repeat(`\u0001`, n) }
		s.do("acquire", `{"key":"`+escaped(512)+`","value":"`+escaped(1024)+`","label":"`+escaped(255)+`"}`).want(200)
	})
}

func TestRejectedInput(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		long := func(n int) string { return strings.Repeat("x", n) }
		for _, c := range []struct{ path, body, want string }{
			{"acquire", ` `, "one JSON object"},
			{"acquire", `key=k`, "one JSON object"},
			{"acquire", `["k"]`, "one JSON object"},
			{"acquire", `{"key":"k"}{"key":"l"}`, "one JSON object"},
			{"acquire", `{}`, "key is missing"},
			{"acquire", `{"key":7}`, "key must be a string"},
			{"acquire", `{"key":"a\nb"}`, "key contains a newline"},
			{"acquire", "{\"key\":\"\xff\"}", "UTF-8"},
			{"acquire", `{"key":"\ud800"}`, "surrogate"},
			{"acquire", `{"key":"\\ufffd\ud800"}`, "surrogate"},
			{"acquire", `{"key":"` + long(513) + `"}`, "key has 513 bytes: use at most 512"},
			{"acquire", `{"key":"k","value":"` + long(1025) + `"}`, "value has 1025 bytes: use at most 1024"},
			{"acquire", `{"key":"k","label":"` + long(256) + `"}`, "label has 256 bytes: use at most 255"},
			{"acquire", `{"key":"k","key":"l"}`, "appears twice"},
			{"acquire", `{"key":"k","lease_ms":5}`, "valid fields are key, wait, lease"},
			{"acquire", `{"key":"k","Lease":5}`, "unknown field"},
			{"acquire", `{"key":"k","limit":1,"shared":true}`, "cannot be combined"},
			{"acquire", `{"key":"k","shared":[]}`, "true or false"},
			{"acquire", `{"key":"k","limit":0}`, "1 to 65535"},
			{"acquire", `{"key":"k","limit":4294967295}`, "1 to 65535"},
			{"acquire", `{"key":"k","lease":0}`, "1s to 24h"},
			{"acquire", `{"key":"k","lease":""}`, "1s to 24h"},
			{"acquire", `{"key":"k","lease":4294969}`, "1s to 24h"},
			{"acquire", `{"key":"k","lease":1e999}`, "1s to 24h"},
			{"acquire", `{"key":"k","lease":{}}`, "lease must be a number or a string"},
			{"acquire", `{"key":"k","wait":-1}`, "0s to 24h"},
			{"acquire?wait=0", `{"key":"k"}`, "takes no query"},
			{"renew", `{"key":"k","token":"1"}`, "lease is missing"},
			{"release", `{"key":"k"}`, "token is missing"},
			{"release", `{"key":"k","token":"null"}`, "whole number"},
			{"release", `{"key":"k","token":3.9e14}`, "whole number"},
			{"release", `{"key":"k","token":1,"delay":"25h"}`, "delay is"},
			{"acquire", `{"key":"k","once":0}`, "once is"},
			{"acquire", `{"key":"k","once":""}`, "once is"},
			{"acquire", `{"key":"k","once":"25h"}`, "1s to 24h"},
			{"acquire", `{"key":"k","once":true}`, "once must be a number or a string"},
			{"acquire", `{"key":"k","once":60,"limit":2}`, "remove shared or limit"},
			{"acquire", `{"key":"k","once":60,"shared":true}`, "remove shared or limit"},
			{"acquire", `{"key":"` + long(499) + `","once":60}`, "with once, use at most 498"},
			{"release", `{"key":"` + long(499) + `","token":1,"once":60,"result":"succeeded"}`, "with once, use at most 498"},
			{"release", `{"key":"k","token":1,"once":0,"result":"failed"}`, "once is"},
			{"release", `{"key":"k","token":1,"result":{}}`, `pass \"succeeded\" or \"failed\"`},
			{"holders", "", "key is missing"},
			{"holders?key=%ff", "", "UTF-8"},
			{"holders?key=a&key=b", "", "appears 2 times"},
			{"holders?key=k&versoin=1", "", "unknown parameter"},
			{"holders?key=k&version=x", "", "version is"},
		} {
			s.do(c.path, c.body).fails(badRequest, c.want)
		}
		s.do("lock", "").fails(notFound, "POST /v1/acquire")
		s.do("acquire", "").fails(badMethod, "use POST")
		s.do("acquire", `{"key":"k"}`, "Holdfast-Cluster", "prod").fails(wrongCluster)
		if n := s.front.Stats().Entries; n != 0 {
			t.Errorf("%d log entries were proposed", n)
		}
	})
}

func TestWebPagesAreRefused(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		for _, header := range [][]string{{"Origin", "null"}, {"Sec-Fetch-Site", "same-origin"}, {"Host", "page.example:7423"}} {
			s.do("acquire", `{"key":"k"}`, header...).fails(forbidden)
			s.do("holders?key=k", "", header...).fails(forbidden)
		}
		s.do("acquire", `{"key":"k","value":"="}`, "Content-Type", "text/plain").fails(badContentType)
		s.acquire("k", "Host", "n1.example:7423", "Sec-Fetch-Mode", "cors") // as Node's fetch sends it
	})
}

const post = "POST /v1/acquire HTTP/1.1\r\nHost: localhost\r\n"

// None of these requests is complete, so the refusal cannot have waited for the rest.
func TestOversizedRequests(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t, func(c *frontend.Config) { c.FrameTimeout = time.Hour })
		chunk := strings.Repeat(" ", 2*maxHeaderBytes)
		for _, p := range []pending{
			s.sendRaw(post + "Content-Length: 20000\r\n\r\n"),
			s.sendRaw(post + fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n", len(chunk), chunk)),
		} {
			p.response().fails(tooLarge)
		}
		s.sendRaw(post + "X: " + chunk).response().want(431)
	})
}

func TestSlowRequests(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		begin, limit := time.Now(), frontend.DefaultConfig().FrameTimeout
		silent, headers, body := s.dial(s.addr), s.sendRaw(post), s.sendRaw(post+"Content-Length: 99\r\n\r\n"+`{"key":"k"}`)
		silent.closed()
		headers.closed()
		body.response().fails(tooSlow)
		if took := time.Since(begin); took < limit || took > limit+prompt {
			t.Errorf("the requests ended after %v, want %v", took, limit)
		}
	})
}

func TestMetricIsDocumented(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t)
		s.acquire("k")
		s.do("acquire", `{"key":"k","wait":0}`)
		s.do("nothing", "")
		families, err := s.registry.Gather()
		must(t, err)
		page, err := os.ReadFile("../../docs/reference/metrics.md")
		must(t, err)
		var got []string
		for _, f := range families {
			if !strings.Contains(string(page), "| `"+f.GetName()+"` | counter |") {
				t.Errorf("%s is not documented", f.GetName())
			}
			for _, m := range f.GetMetric() {
				if n := m.GetCounter().GetValue(); n > 0 {
					got = append(got, fmt.Sprint(m.GetLabel()[0].GetValue(), " ", m.GetLabel()[1].GetValue(), " ", n))
				}
			}
		}
		if got, want := strings.Join(got, ", "), "not_found other 1, ok /v1/acquire 1, timeout /v1/acquire 1"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
