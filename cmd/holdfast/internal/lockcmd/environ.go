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
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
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
func childEnviron(env *cli.Env, cfg *lockConfig, grants map[string]grantID) []string {
	type variable struct{ name, value string }
	lease := strconv.Itoa(int(cfg.lease / time.Second))
	vars := []variable{
		{envEnclosing, enclosingWith(env, grants, lease, cfg.once > 0)},
		{envLease, lease},
		{settings.Prefix + "ENDPOINTS", strings.Join(cfg.dialer.Endpoints, ",")},
		{settings.Prefix + "CLUSTER_NAME", cfg.dialer.ClusterName},
	}

	describe := func(key, suffix string) {
		slot := ""
		if cfg.usesSlots() {
			slot = strconv.Itoa(grants[key].slot)
		}
		token := strconv.FormatUint(grants[key].token, 10)
		vars = append(vars,
			variable{envKey + suffix, key}, variable{envToken + suffix, token}, variable{envSlot + suffix, slot})
	}
	describe(cfg.keys[0], "")
	if len(cfg.keys) > 1 {
		for i, key := range cfg.keys {
			describe(key, "_"+strconv.Itoa(i+1))
		}
	}

	// Pass on the credentials, so that the child's own holdfast calls use TLS if we did.
	creds := cfg.dialer.Credentials
	for _, file := range []variable{
		{"TLS_CA", creds.Files.CA}, {"TLS_CERT", creds.Files.Cert}, {"TLS_KEY", creds.Files.Key},
		{"SECRET_FILE", creds.SecretFile},
	} {
		isPath := file.value != "" && file.value != secure.SystemCAs
		if path, err := filepath.Abs(file.value); err == nil && isPath {
			file.value = path // the child may change its working directory
		}
		vars = append(vars, variable{settings.Prefix + file.name, file.value})
	}

	// An enclosing lock may have more keys than this one, so all of its numbered variables are removed.
	environ := slices.DeleteFunc(slices.Clone(env.Environ), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		replaced := slices.ContainsFunc(vars, func(v variable) bool { return v.name == name })
		return replaced || numberedVariable.MatchString(name)
	})
	for _, v := range vars {
		if v.value != "" {
			environ = append(environ, v.name+"="+v.value)
		}
	}
	return environ
}

// execLimits returns the kernel's limits for one environment variable, and for all of them and the arguments.
func execLimits() (each, all int) {
	const (
		linuxMaxString = 128 << 10
		linuxMaxTotal  = 6 << 20
		otherSystems   = 1 << 20
	)
	var stack unix.Rlimit
	if runtime.GOOS != "linux" || unix.Getrlimit(unix.RLIMIT_STACK, &stack) != nil {
		return otherSystems, otherSystems
	}
	// Linux allows a quarter of the stack limit, within these bounds; see execve(2).
	return linuxMaxString, int(max(min(stack.Cur/4, linuxMaxTotal), linuxMaxString))
}

// checkEnvironSize fails if the command could not be started once the keys are held, because the variables
// that describe them would be too large.
func checkEnvironSize(env *cli.Env, cfg *lockConfig) error {
	// The grants are not known yet, so assume the numbers with the most digits. Tokens stay below 2^53.
	grants := make(map[string]grantID, len(cfg.keys))
	for _, key := range cfg.keys {
		grants[key] = grantID{token: 1 << 53, owner: math.MaxUint64, slot: math.MaxUint16}
	}

	const overhead = 1 + 8 // the NUL and the pointer
	longest := 0
	total := 0
	for _, text := range append(childEnviron(env, cfg, grants), cfg.argv...) {
		longest = max(longest, len(text)+1)
		total += len(text) + overhead
	}

	maxEach, maxTotal := execLimits()
	if longest <= maxEach && total <= maxTotal {
		return nil
	}
	percentThatFits := min(100*maxEach/longest, 100*maxTotal/total)
	return exit.Usagef("%d keys are too many to describe in the command's environment, where about %d fit: "+
		"lock fewer, or one key that stands for them all", len(cfg.keys), len(cfg.keys)*percentThatFits/100)
}
