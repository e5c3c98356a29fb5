package command

import (
	"runtime/debug"
	"testing"
)

func TestResolveVersion(t *testing.T) {
	for _, c := range []struct{ linked, module, want string }{
		{"v1.2.0-3-gabc", "v1.2.0", "v1.2.0-3-gabc"}, {"", "v1.2.0", "v1.2.0"}, {"", "(devel)", "dev"}, {"", "", "dev"},
	} {
		if got := resolveVersion(c.linked, &debug.BuildInfo{Main: debug.Module{Version: c.module}}); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
