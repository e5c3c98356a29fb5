package command

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

// Every setting of these commands that takes a file or an address is tried, so that a new one is covered too.
func TestErrorsOmitPastedSecrets(t *testing.T) {
	t.Chdir(t.TempDir())
	if code, _, stderr := runAdmin(t, "certs . --peers n1=127.0.0.1"); code != exit.OK {
		t.Fatal(stderr)
	}
	environ := []string{
		"HOLDFAST_NODE_ID=n1", "HOLDFAST_DATA_DIR=data", "HOLDFAST_PEERS=n1=127.0.0.1", "HOLDFAST_HTTP_ADDR=127.0.0.1",
		"HOLDFAST_ENDPOINTS=127.0.0.1:1", "HOLDFAST_ADMIN_ENDPOINTS=127.0.0.1:1", "HOLDFAST_LISTEN=127.0.0.1:0",
	}
	for _, port := range []string{"", "CLIENT_", "PEER_", "ADMIN_", "LISTEN_"} {
		prefix := "HOLDFAST_" + port + "TLS_"
		environ = append(environ, prefix+"CA=ca.pem", prefix+"CERT=n1.pem", prefix+"KEY=n1-key.pem")
	}

	secret := secure.NewSecret()
	contents := []string{secret, "-----BEGIN PRIVATE KEY-----\n" + secret, strings.Repeat(secret, 6)}
	addresses := []string{"user:" + secret + "@127.0.0.1", "http://user:" + secret + "/@127.0.0.1:1"}
	for _, inside := range []string{"", ",", " ", "@", "="} {
		addresses = append(addresses, "tcp://user:"+secret+inside+secret+"@127.0.0.1:1")
	}

	queries := []string{"http://user@127.0.0.1:1/?x=SECRET"}
	for _, end := range []string{"?x=SECRET", "/?x=SECRET,SECRET", "#SECRET", ";password=SECRET"} {
		queries = append(queries, "user@127.0.0.1:1"+end)
	}

	env, root := newTree()
	for _, line := range []string{"serve --check-config", "redis-gateway", "ping", "status", "healthcheck"} {
		cmd, _, err := root.Find(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		for _, setting := range settingsOf(env, cmd) {
			var values []string
			var want string
			switch {
			case setting.Kind == "file":
				values = contents
				want = "give the path of a file"
			case strings.Contains(setting.Kind, "host:port"):
				values = slices.Clone(addresses)
				id := map[string]string{"peers": "n1="}[setting.Name]
				for _, query := range queries {
					values = append(values, id+query)
				}
				want = `"...@127.0.0.1`
			}

			for _, value := range values {
				var out bytes.Buffer
				args := append(strings.Fields(line), "--"+setting.Name+"="+value)
				code := run(t.Context(), args, environ, streams{Out: &out, Err: &out}).Code
				leaks := strings.Contains(out.String(), secret) || strings.Contains(out.String(), "SECRET")
				if code == exit.OK || leaks || !strings.Contains(out.String(), want) {
					t.Errorf("%q: exit code %d: %s", args, code, &out)
				}
			}
		}
	}
}

func TestErrorsOmitPasswordsInNodeAddresses(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, start := range []string{"certs certs --peers ", "setup prod --peers n1=", "drill --nodes n1="} {
		for _, address := range []string{"user:PASSWORD@127.0.0.1", "tcp://user:PASSWORDx=@127.0.0.1:1", "user:PASSWORD,x@127.0.0.1"} {
			code, _, stderr := runAdmin(t, start+address)
			if code != exit.Usage || strings.Contains(stderr, "PASSWORD") || !strings.Contains(stderr, "...@") {
				t.Errorf("%s: exit code %d: %s", start+address, code, stderr)
			}
		}
	}
}

func TestPasswordIsMaskedAfterASpaceInAList(t *testing.T) {
	_, _, stderr := runAdmin(t, "status --admin-endpoints 127.0.0.1:1, http://ops:PASSWORD@127.0.0.1:1")
	if !strings.Contains(stderr, `unexpected argument "http://ops:xxxxx@127.0.0.1:1"`) {
		t.Error(stderr)
	}
}
