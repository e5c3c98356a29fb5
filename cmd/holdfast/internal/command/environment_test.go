package command

import (
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// The cases run against the program's real settings, so a new setting that resembles a common variable fails.
func TestMisspelledVariables(t *testing.T) {
	cases := map[string]string{
		"NODEID": "NODE_ID", "node-id": "NODE_ID", "PEER": "PEERS", "PERES": "PEERS", "DATA_DIRECTORY": "DATA_DIR",
		"ENDPOINT": "ENDPOINTS", "LOG_LVL": "LOG_LEVEL", "TLS_CRT": "TLS_CERT", "TLS_CLIENT_CA_FILE": "CLIENT_TLS_CA",
		"CLIENT_ADDRESS": "CLIENT_ADDR", "ACESS_FILE": "ACCESS_FILE", "CONFIG_FILE": "CONFIG", "SECRET": "SECRET_FILE",
	}
	for _, unrelated := range []string{
		"VERSION", "HOME", "IMAGE", "TAG", "USER", "PORT", "URL", "BIN", "DEBUG", "PATH", "KEYS", "TOKENS", "LOG_DIR", "LOG_FILE",
		"CONFIG_DIR", "CLIENT_PORT", "CLIENT_ID", "NODES", "NODE_COUNT", "CLUSTER_SIZE", "TIMEOUT", "TEST_LOG_STORE", "",
	} {
		cases[unrelated] = ""
	}
	for name, meant := range cases {
		want := settings.UnknownVariable{Name: settings.Prefix + name}
		if meant != "" {
			want.Meant = settings.Prefix + meant
		}
		if got := unknownVariables(want.Name); len(got) != 1 || got[0] != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}
