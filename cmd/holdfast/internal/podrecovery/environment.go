package podrecovery

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/bytesize"
)

// The settings that a recovery writes.
const (
	dataDirSetting  = "data-dir"
	joinOnlySetting = "join-only"
)

var writtenSettings = []string{dataDirSetting, joinOnlySetting}

// imageDataDir is the data directory unless the template names one.
const imageDataDir = "/var/lib/holdfast"

func variableName(setting string) string { return (&settings.Setting{Name: setting}).Env() }

// environment is a container's list of variables.
type environment []variable

// index returns the position of the definition that takes effect, or -1.
func (env environment) index(name string) int {
	for i, v := range slices.Backward(env) {
		if v.Name == name {
			return i
		}
	}
	return -1
}

// get returns the variable of a setting, which has no name if there is none.
func (env environment) get(setting string) variable { return env.named(variableName(setting)) }

func (env environment) named(name string) variable {
	if i := env.index(name); i >= 0 {
		return env[i]
	}
	return variable{}
}

// with returns a copy that has the setting. A new variable goes where the chart would put it, because another order would
// make the next upgrade restart the pods. The chart sorts the settings by name, and always has cluster-name and peers,
// between which those of a recovery belong.
func (env environment) with(setting, value string) environment {
	env = slices.Clone(env)
	v := variable{Name: variableName(setting), Value: value}
	if i := env.index(v.Name); i >= 0 {
		env[i] = v
		return env
	}

	sortKey := func(v variable) string { return strings.ReplaceAll(v.Name, "_", "-") }
	i := env.index(variableName("cluster-name")) + 1
	for i < len(env) && sortKey(env[i]) < sortKey(v) {
		i++
	}
	return slices.Insert(env, i, v)
}

// mayImport reports whether envFrom can supply a setting. A variable under env takes precedence.
func (c container) mayImport(setting string) bool {
	for _, source := range c.EnvFrom {
		if strings.HasPrefix(variableName(setting), source.Prefix) {
			return true
		}
	}
	return false
}

// hiddenSource returns the field through which a setting may get another value than the one under env, or "".
func (c container) hiddenSource(setting string) string {
	maySet := func(arg string) bool {
		flag, _, _ := strings.Cut(arg, "=")
		return strings.Contains(flag, "$(") || strings.ReplaceAll(flag, "_", "-") == "--"+setting
	}
	v := c.Env.get(setting)
	isWrapped := len(c.Command) > 0 && c.Command[0] != program
	switch {
	case isWrapped || slices.ContainsFunc(c.Command, maySet):
		return "command"
	case slices.ContainsFunc(c.Args, maySet):
		return "args"
	case v.ValueFrom != nil || strings.Contains(v.Value, "$("):
		return "reference in " + v.Name
	// The chart imports join-only. A recovery needs no earlier value of it, and overrides the import under env.
	case v.Name == "" && setting != joinOnlySetting && c.mayImport(setting):
		return "envFrom"
	}
	return ""
}

// nodeSettings are the settings of "holdfast serve" that a recovery reads.
type nodeSettings struct {
	clusterName  string // empty if it is unknown
	logStore     string
	memoryBudget int // 0 if it depends on the machine, or is hidden
	peers        []string
	dataDir      string
	joinOnly     bool
	maxLease     time.Duration // its upper bound, if it is unknown
}

// settings leaves out those that have a hidden source.
func (c container) settings() (nodeSettings, error) {
	s := nodeSettings{dataDir: imageDataDir, logStore: cluster.LogStoreWAL, maxLease: 24 * time.Hour}
	t := settings.New()
	t.String(&s.clusterName, "cluster-name", "name", "")
	t.String(&s.logStore, "log-store", "name", "")
	t.Size(&s.memoryBudget, "memory-budget", "")
	t.List(&s.peers, "peers", "list", "")
	t.String(&s.dataDir, dataDirSetting, "name", "")
	t.Bool(&s.joinOnly, joinOnlySetting, "")
	t.Duration(&s.maxLease, "max-lease", "")

	var environ []string
	for _, row := range t.Rows() {
		if c.hiddenSource(row.Name) == "" {
			environ = append(environ, row.Env()+"="+c.Env.get(row.Name).Value)
		}
	}
	err := t.Load(settings.Sources{Environ: environ})
	s.dataDir = path.Join("/", s.dataDir)
	if !c.hidesMemoryBudget() {
		s.memoryBudget = cmp.Or(s.memoryBudget, c.defaultMemoryBudget())
	}
	return s, err
}

// startProblem returns why a node of this release would refuse the container's ports, or "" if that is not certain.
func (c container) startProblem(ctx context.Context) string {
	if c.hiddenSource("config") != "" || c.Env.get("config").Value != "" {
		return ""
	}

	// The image's addresses, and stand-ins for the required settings that differ by pod.
	environ := []string{
		"HOLDFAST_CLIENT_ADDR=:7420", "HOLDFAST_PEER_ADDR=:7421", "HOLDFAST_ADMIN_ADDR=:7422", "HOLDFAST_DATA_DIR=" + imageDataDir,
		"HOLDFAST_NODE_ID=pod", "HOLDFAST_PEERS=pod=pod",
		"HOLDFAST_ADVERTISE_CLIENT_ADDR=pod", "HOLDFAST_ADVERTISE_HTTP_ADDR=pod", "HOLDFAST_ADVERTISE_ADMIN_ADDR=pod",
	}
	for _, setting := range []string{"insecure", "client-addr", "http-addr", "peer-addr", "admin-addr", "client-tls-ca", "access-file", "peer-tls-ca"} {
		if c.hiddenSource(setting) != "" {
			return ""
		}
		if v := c.Env.get(setting); v.Name != "" {
			environ = append(environ, v.Name+"="+v.Value)
		}
	}
	if err := servecmd.CheckExposure(ctx, settings.Sources{Environ: environ}); err != nil {
		return exit.OneLine(err)
	}
	return ""
}

// hidesMemoryBudget reports whether an argument or a reference sets the budget, so that the default proves nothing.
// An envFrom does not count: it rarely has the setting, and the operator can then repeat the value under env.
func (c container) hidesMemoryBudget() bool {
	source := c.hiddenSource("memory-budget")
	return source != "" && source != "envFrom"
}

func (c container) defaultMemoryBudget() int {
	// Each is 0 if it is unset.
	goLimit, _ := bytesize.Parse(c.Env.named("GOMEMLIMIT").Value)
	limit := quantityBytes(c.Resources.Limits["memory"])
	return servecmd.DefaultMemoryBudget(goLimit, limit)
}

// settings is for a pod whose settings are valid, or do not matter because its node cannot start.
func (p pod) settings() nodeSettings {
	s, _ := p.container().settings()
	return s
}

// peerAddr returns a node's entry in the list of peers, or "".
func (s nodeSettings) peerAddr(id string) string {
	for _, entry := range s.peers {
		if addr, found := strings.CutPrefix(entry, id+"="); found {
			return addr
		}
	}
	return ""
}

// dirOf returns the data directory of a lineage.
func (s nodeSettings) dirOf(l recovery.Lineage) string {
	base, _ := recovery.SplitDir(s.dataDir)
	return l.In(base)
}

func (s nodeSettings) lineage() recovery.Lineage {
	_, l := recovery.SplitDir(s.dataDir)
	return l
}
