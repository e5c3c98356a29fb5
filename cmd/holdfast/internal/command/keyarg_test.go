package command

import (
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
)

func TestProtectKey(t *testing.T) {
	for line, want := range map[string]string{ // "" means unchanged
		"lock -k -- ls -l":                "lock -- -k -- ls -l",
		"lock --wait 0s -hourly -E0 -- x": "lock --wait 0s -E0 -- -hourly -- x",
		"lock --job --lease=5s -- x":      "lock --lease=5s -- --job -- x",
		"acquire -k -o json":              "acquire -o json -- -k",
		"unlock -1 7":                     "unlock -- -1 7",
		"break -k --token 7":              "break --token 7 -- -k",
		"lock k -n -- x":                  "",
		"lock -n k -- x":                  "",
		"lock --wiat=5s -- x":             "",
		"lock -n -- k x":                  "",
		"lock -h -- x":                    "",
		"lock -- -k -- x":                 "",
		"acquire -help":                   "",
		"acquire -ojson":                  "",
		"acquire -k --wait":               "",
		"query --all":                     "",
		"release -f k 7":                  "",
		"status -k":                       "",
		"-k":                              "",
	} {
		if want == "" {
			want = line
		}
		_, root := newTree()
		if got := strings.Join(cli.ProtectKey(root, strings.Fields(line)), " "); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}
