//go:build unix

package command

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// HOLDFAST_TLS_* would make the child's operator commands use TLS on the admin port.
func TestChildInheritsOnlyGivenCredentials(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	if code, _, stderr := runAdmin(t, "certs "+dir+" --peers n1=127.0.0.1"); code != ExitOK {
		t.Fatal(stderr)
	}
	for prefix, want := range map[string]int{"HOLDFAST_TLS_": 3, "HOLDFAST_CLIENT_TLS_": 0} {
		a := newApp([]string{prefix + "CA=" + dir + "/ca.pem", prefix + "CERT=" + dir + "/n1.pem", prefix + "KEY=" + dir + "/n1-key.pem"}, Streams{})
		_, table := a.endpointsFlag(new(cobra.Command))
		if err := a.load(table); err != nil || !a.credentials.files.Given() {
			t.Fatalf("%s: no TLS: %v", prefix, err)
		}
		env := strings.Join(a.childEnviron(&lockRequest{keys: []string{"k"}, shared: true}, nil, nil), " ")
		if strings.Count(env, "HOLDFAST_TLS_") != want || strings.Count(env, prefix) != 3 {
			t.Errorf("%s: %s", prefix, env)
		}
	}
}
