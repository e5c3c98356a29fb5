package lockcmd

import (
	"math"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

// Environment variables set for the child command.
const (
	envKey   = settings.Prefix + "KEY"
	envToken = settings.Prefix + "TOKEN"
	envSlot  = settings.Prefix + "SLOT"
	envLease = settings.Prefix + "LEASE"
)

// numberedVariable matches the variables that describe each of several keys, such as HOLDFAST_TOKEN_2.
var numberedVariable = regexp.MustCompile(`^(` + envKey + `|` + envToken + `|` + envSlot + `)_[0-9]+$`)

// childEnviron returns our environment plus the variables set for the child command. An empty value
// removes a variable, so that the child never sees a mixture of its own and an enclosing lock's.
func childEnviron(env *cli.Env, r *lockConfig, grants map[string]grantID) []string {
	vars := [][2]string{
		{envEnclosing, enclosingWith(env, grants)},
		{envLease, strconv.Itoa(int(r.lease / time.Second))},
		{settings.Prefix + "ENDPOINTS", strings.Join(r.dialer.Endpoints, ",")},
		{settings.Prefix + "CLUSTER_NAME", r.dialer.ClusterName},
	}
	// Release 0.1 rejects variables that it does not know, and the child may run it. The slot and the
	// numbered variables are therefore set only for a command line that it would not accept either.
	describe := func(key, suffix string) {
		slot := ""
		if r.usesSlots() {
			slot = strconv.Itoa(grants[key].slot)
		}
		token := strconv.FormatUint(grants[key].token, 10)
		vars = append(vars, [][2]string{{envKey + suffix, key}, {envToken + suffix, token}, {envSlot + suffix, slot}}...)
	}
	describe(r.keys[0], "")
	if len(r.keys) > 1 {
		for i, key := range r.keys {
			describe(key, "_"+strconv.Itoa(i+1))
		}
	}
	// Pass on the credentials, so that the child's own holdfast calls use TLS if we did.
	c := r.dialer.Credentials
	for _, file := range [][2]string{{"TLS_CA", c.Files.CA}, {"TLS_CERT", c.Files.Cert}, {"TLS_KEY", c.Files.Key}, {"SECRET_FILE", c.SecretFile}} {
		if path, err := filepath.Abs(file[1]); err == nil && file[1] != "" && file[1] != secure.SystemCAs {
			file[1] = path // the child may change its working directory
		}
		vars = append(vars, [2]string{settings.Prefix + file[0], file[1]})
	}
	environ := slices.DeleteFunc(slices.Clone(env.Environ), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return numberedVariable.MatchString(name) || slices.ContainsFunc(vars, func(t [2]string) bool { return t[0] == name })
	})
	for _, pair := range vars {
		if pair[1] != "" {
			environ = append(environ, pair[0]+"="+pair[1])
		}
	}
	return environ
}

// execLimits returns the kernel's limits for one environment variable, and for all of them and the arguments.
func execLimits() (each, all int) {
	const linuxString, linuxMost, otherSystems = 128 << 10, 6 << 20, 1 << 20
	var stack unix.Rlimit
	if runtime.GOOS != "linux" || unix.Getrlimit(unix.RLIMIT_STACK, &stack) != nil {
		return otherSystems, otherSystems
	}
	return linuxString, int(max(min(stack.Cur/4, linuxMost), linuxString))
}

// checkEnvironSize fails if the command could not be started once the keys are held, because the variables
// that describe them would be too large.
func checkEnvironSize(env *cli.Env, cfg *lockConfig) error {
	grants := make(map[string]grantID, len(cfg.keys))
	for _, key := range cfg.keys {
		grants[key] = grantID{token: 1 << 53, owner: math.MaxUint64, slot: math.MaxUint16} // the longest
	}
	const overhead = 1 + 8 // the NUL and the pointer
	longest := 0
	total := 0
	for _, text := range append(childEnviron(env, cfg, grants), cfg.argv...) {
		longest = max(longest, len(text)+1)
		total += len(text) + overhead
	}
	if each, all := execLimits(); longest > each || total > all {
		fit := len(cfg.keys) * min(100*each/longest, 100*all/total) / 100
		return exit.Usagef("%d keys are too many to describe in the command's environment, where about %d fit: lock fewer, or one key that stands for them all",
			len(cfg.keys), fit)
	}
	return nil
}
