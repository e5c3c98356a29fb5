package command

import (
	"runtime/debug"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/buildinfo"
)

func TestResolveVersion(t *testing.T) {
	const source = "v" + buildinfo.Version
	for _, c := range []struct{ linked, module, want string }{
		{"", "", source},
		{"", "(devel)", source},
		{"dev", "", source},
		{"", source, source},
		{"abcdef0-dirty", "", source + "+abcdef0-dirty"},
		{"v0.1.0-3-gabcdef0", "v0.1.0", source + "+abcdef0"},
		{"", "v0.0.0-20260102030405-0123456789ab+dirty", source + "+0123456789ab-dirty"},
		{source + "-rc.1", "", source + "-rc.1"},
		{source + "-0.20260102030405-0123456789ab", "", source + "-0.20260102030405-0123456789ab"},
		{"1.2.3-vendor", "", "1.2.3-vendor"},
	} {
		if got := resolveVersion(c.linked, &debug.BuildInfo{Main: debug.Module{Version: c.module}}); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
