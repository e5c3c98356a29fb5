//go:build integration

package tests

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// TestOnceOverHTTP runs the script of the HTTP reference beside "holdfast lock --once".
func TestOnceOverHTTP(t *testing.T) {
	c := clustertest.StartHTTP(t, 1)
	node := c.WaitReady()
	cl := openClient(t, node)
	section := sectionOf(read(t, "docs/reference/http-api.md"), "Complete a job once")
	code := strings.SplitN(codeBlocks(section, "sh")[0].code, "\n", 3)[2] // as the page says for a cluster without TLS

	// A function replaces timeout, which would move the job out of the process group that the test cleans up.
	// The job exits at the end of the script's input.
	const web1 = "set +e; uname() { echo web1; }; timeout() { shift 2; \"$@\"; }; sleep() { :; }\n"
	// recipeFor returns a script that prints the recipe's errors, and then its exit code.
	recipeFor := func(key, addr string, replacements ...string) string {
		names := strings.NewReplacer(append(replacements, "billing/export", key, "https://10.0.0.1:7423", "http://"+addr)...)
		return web1 + "(" + names.Replace(code) + ") 2>&1; echo exit $?"
	}
	expect := func(s script, pattern string) {
		s.Helper()
		if out := s.finish(); !regexp.MustCompile(`(?s)^` + pattern + `\n$`).MatchString(out) {
			s.Errorf("got %q, want %q", out, pattern)
		}
	}

	t.Run("takeover and skip", func(t *testing.T) {
		r := recipe{T: t, node: node, cl: cl}
		const command = "holdfast lock shared --once 10m -- "
		failing := r.start(recipeFor("shared", node.HTTP, "./export.sh", "sh -c './export.sh; exit 3'"))
		failing.prints("./export.sh")
		second := r.start(recipeFor("shared", node.HTTP))
		r.await("shared", 1, 1)
		expect(failing, "exit 1")
		second.prints("./export.sh")
		expect(r.start("holdfast jobs shared"), `.* running .* failed .* web1 .*`)

		skipping, skippingCommand := r.start(recipeFor("shared", node.HTTP)), r.start("CI=true "+command+"./export.sh 2>&1")
		r.await("shared", 1, 2)
		expect(second, "exit 0")
		printed := regexp.QuoteMeta(codeBlocks(section, "text")[0].code)
		expect(skipping, regexp.MustCompile(`\d{4}-[\dT:-]+Z`).ReplaceAllString(printed, `[\dT:-]+Z`)+"exit 0")
		expect(skippingCommand, `.*skipped, because "web1" has completed it.*`)
		expect(r.start("holdfast jobs --prefix shared --max-age 1h"), `ok.*`)

		r.start("holdfast break shared.holdfast-once; " + command + "true").finish()
		expect(r.start(recipeFor("shared", node.HTTP)), `.*"code":"completed".*exit 0`)
	})

	t.Run("the skip of the next scheduled run warns", func(t *testing.T) {
		// The first machine reports its success 570 s late, so its call began nearly a period before the second one.
		r := recipe{T: t, node: node, cl: cl}
		expect(r.start(recipeFor("next", node.HTTP, "${waited}000", "$([ $1 = release ] && echo 570)000")), `\./export.sh\nexit 0`)
		expect(r.start(recipeFor("next", node.HTTP)), `.*"error":"[^"]*was due[^"]*next scheduled run.*exit 0`)
	})

	t.Run("lost lock", func(t *testing.T) {
		r := recipe{T: t, node: node, cl: cl}
		s := r.start(recipeFor("broken", node.HTTP))
		s.prints("./export.sh")
		r.start("holdfast break --now broken").finish()
		expect(s, `.*"code":"not_held".*exit 1`)
	})

	t.Run("lost response", func(t *testing.T) {
		var releases atomic.Int32
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.HTTP})
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path == "/v1/release" && releases.Add(1) == 1 {
				proxy.ServeHTTP(httptest.NewRecorder(), req)
				panic(http.ErrAbortHandler)
			}
			proxy.ServeHTTP(w, req)
		}))
		defer server.Close()

		r := recipe{T: t, node: node, cl: cl}
		expect(r.start(recipeFor("lossy", server.Listener.Addr().String())), `\./export.sh\ncurl: \(52\).*\nexit 0`)
	})

	t.Run("no failure is a skip", func(t *testing.T) {
		// Each reading of this clock takes 20 minutes.
		const fastClock = "date() { echo >>clock; echo $(($(wc -l <clock) * 1200)); }\n"
		for code, status := range map[string]int{"timeout": 409, "unknown_run": 409, "busy": 429, "no_leader": 503, "bad_request": 400, "": 502} {
			var attempts atomic.Int32
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
				if want := fmt.Sprint("waited_ms=", attempts.Add(1)*1_200_000); req.URL.RawQuery != want {
					t.Errorf("got the query %q, want %q", req.URL.RawQuery, want)
				}
				w.WriteHeader(status)
				fmt.Fprintf(w, "{\"code\":%q}\n", code)
			}))
			r := recipe{T: t, node: node, cl: cl}
			expect(r.start(fastClock+recipeFor("k", server.Listener.Addr().String())), `(curl: [^\n]*\n\{[^\n]*\}\n)+exit 1`)
			server.Close()
		}
	})
}
