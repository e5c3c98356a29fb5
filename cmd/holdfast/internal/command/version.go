package command

import (
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/internal/buildinfo"
	"github.com/holdfast-lock/holdfast/wire"
)

// version is set by the linker from git describe; see the Makefile. Other builds, such as those of
// "go install", start from the module's version.
var version string

// revision is set by the linker in a release, which is built outside the git checkout.
var revision string

func init() {
	info, _ := debug.ReadBuildInfo()
	version = resolveVersion(version, info)
}

// untaggedCommit matches the abbreviated hash with which git describe and Go end the name of an untagged commit.
var untaggedCommit = regexp.MustCompile(`(?:^|-g?)([0-9a-f]{7,12}(?:[-+]dirty)?)$`)

// resolveVersion returns the build's tag, or else the source's version with the commit, if that is known.
func resolveVersion(linked string, info *debug.BuildInfo) string {
	const source = "v" + buildinfo.Version
	build := linked
	if build == "" && info != nil {
		build = info.Main.Version
	}
	if build == "" || build == "dev" || build == "(devel)" {
		return source
	}
	commit := untaggedCommit.FindStringSubmatch(build)
	if commit == nil || strings.HasPrefix(build, source+"-") {
		return build
	}
	return source + "+" + strings.ReplaceAll(commit[1], "+", "-")
}

type versionInfo struct {
	Version   string `json:"version"`
	Revision  string `json:"revision,omitempty"`
	Protocol  int    `json:"protocol"` // the oldest of Protocols
	Protocols []int  `json:"protocols"`
	Go        string `json:"go"`
	Platform  string `json:"platform"`
}

func thisVersion() versionInfo {
	v := versionInfo{
		Version: version, Revision: revision, Protocol: wire.Version, Protocols: []int{wire.Version, wire.Version2},
		Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				v.Revision = s.Value
			}
		}
	}
	return v
}

func newVersion(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "version", Short: "Print the version", Args: cli.ExactArgs()}
	out := cli.OutputFlag(env, cmd)
	cmd.RunE = func(*cobra.Command, []string) error { return printVersion(out) }
	return cmd
}

func printVersion(out *cli.Output) error {
	v := thisVersion()
	return out.Printf(v, "holdfast %s, protocol %d and %d, %s %s", v.Version, wire.Version, wire.Version2, v.Go, v.Platform)
}
