package setupcmd

import (
	"os"
	"os/user"
	"testing"
)

func TestListSettingsReachTheNodes(t *testing.T) {
	t.Chdir(t.TempDir())
	s := site{t}
	s.setup(0, "--cluster-name prod --peers n1=10.0.0.1 --admins ops", "")
	plan := s.read("prod/cluster.yaml")
	set := func(value, output string) {
		s.check(os.WriteFile("prod/cluster.yaml", []byte(plan+"settings:\n  metrics-prefixes: "+value+"\n"), 0o600))
		s.setup(0, "", output)
	}
	for _, value := range []string{"a/=1h,b/=2h", "\n  - a/=1h\n  - b/=2h", "{a/: 1h, b/: 2h}", "[a/: 1h, b/=2h]"} {
		set(value, "")
		s.has("prod/nodes/n1/holdfast.yaml", `metrics-prefixes: "a/=1h,b/=2h"`)
	}

	// Release 0.6 accepted any list.
	for _, value := range []string{"[a/*]", "[a/, a/]", "{a/: soon}"} {
		set(value, `warning: metrics-prefixes in \S+, line \d+, is read as an empty list: "a/`)
		s.has("prod/nodes/n1/holdfast.yaml", `metrics-prefixes: ""`)
	}

	set("\n    a/=1h\n    b/=2h", "")
	me, err := user.Current()
	s.check(err)
	s.run(0, "install prod/nodes/n1 --to node --user "+me.Username, `warning: --metrics-prefixes: "a/=1h b/" is read`)
}
