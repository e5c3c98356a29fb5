package setupcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/memlimit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/datadir"
)

// revertedFile marks a data directory that the operator has named in --reverted. Only "cluster.sh recover" reads it.
const revertedFile = "REVERTED"

// newExamineHost returns the hidden command with which a recovery gets the report of a host or a volume. It changes nothing.
func newExamineHost(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:    "examine-host CLUSTER NODE DATA-DIR",
		Hidden: true,
		Args:   cli.ExactArgs("CLUSTER", "NODE", "DATA-DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			installed, err := installedSettings(args[0], args[1])
			if err != nil {
				return err
			}
			h := hostReport{Host: installed}
			h.Running = exec.CommandContext(cmd.Context(), "systemctl", "is-active", "--quiet", "holdfast").Run() == nil
			base, _ := recovery.SplitDir(cmp.Or(h.DataDir, args[2]))
			h.Data = examineTree(base)
			unit, _ := exec.CommandContext(cmd.Context(), "systemctl", "show", "holdfast", "-p", "MemoryMax,Environment,EnvironmentFiles,ExecStart").Output()
			machine, _ := memlimit.Of(os.DirFS("/"))
			h.MemoryBudget = servecmd.ServiceMemoryBudget(string(unit), h.MemoryBudget, machine)
			h.FileDecidesExposure = servecmd.FileDecidesExposure(string(unit))
			h.noteStartProblem(cmd.Context(), configDir, "its host's "+configFile) // a push keeps the edits in that file
			h.Clock = time.Now()
			return json.NewEncoder(env.Out).Encode(h)
		},
	}
}

// hostReport is the output of "examine-host".
type hostReport struct {
	recovery.Host
	// FileDecidesExposure is false if the unit may set what its configuration file leaves open, so that no refusal is certain.
	FileDecidesExposure bool `json:"file_decides_exposure"`
}

// noteStartProblem records why the host's node would refuse the settings in dir, if that is certain. origin names the
// file in which to correct them.
func (h *hostReport) noteStartProblem(ctx context.Context, dir, origin string) {
	if _, incomplete := readSource(dir); incomplete != nil || !h.FileDecidesExposure {
		return
	}
	if err := servecmd.CheckExposure(ctx, settings.Sources{File: filepath.Join(dir, configFile)}); err != nil {
		h.StartProblem = "with " + origin + ", " + exit.OneLine(err)
	}
}

// installedSettings fails on the host of another node, which must not be stopped.
func installedSettings(clusterName, id string) (recovery.Host, error) {
	node, frontend, err := servecmd.LoadFile(servecmd.ServiceConfig)
	// The package's example, or an interrupted first installation.
	if _, incomplete := readSource(configDir); incomplete != nil && (err != nil || !hasIdentity(node.DataDir)) {
		return recovery.Host{}, nil
	}
	if err != nil {
		return recovery.Host{}, exit.Configf("%v", err)
	}
	if node.ClusterName != clusterName || node.NodeID != id {
		return recovery.Host{}, exit.Configf("the host has %s of cluster %s: correct its address in %s or ~/.ssh/config",
			node.NodeID, node.ClusterName, planFile)
	}
	return recovery.Host{
		DataDir: filepath.Clean(node.DataDir), JoinOnly: node.JoinOnly, MaxLease: frontend.MaxLease, MemoryBudget: frontend.MemoryBudget,
	}, nil
}

// examineTree describes the data directories in and under base, except those that were moved aside.
func examineTree(base string) map[recovery.Lineage]recovery.Data {
	found := map[recovery.Lineage]recovery.Data{}
	// The slash follows a symbolic link. What cannot be read has no usable data.
	_ = filepath.WalkDir(base+"/", func(dir string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || !e.IsDir():
		case strings.HasPrefix(e.Name(), "aside."):
			return fs.SkipDir
		case hasIdentity(dir):
			found[recovery.Lineage(strings.TrimPrefix(filepath.Clean(dir), base))] = examineData(dir)
		}
		return nil
	})
	return found
}

func hasIdentity(dir string) bool { return !missing(filepath.Join(dir, datadir.Identity)) }

type identity struct {
	Incarnation string `json:"incarnation"`
	ClusterID   string `json:"cluster_id"`
}

// readIdentity also works while the node runs, or if its log is corrupt. An unreadable identity is empty.
func readIdentity(dir string) (id identity) {
	raw, _ := os.ReadFile(filepath.Join(dir, datadir.Identity))
	_ = json.Unmarshal(raw, &id)
	return id
}

func examineData(dir string) recovery.Data {
	id := readIdentity(dir)
	r, errLog := cluster.PreviewRecovery(dir)
	voters, errVoters := readVoters(dir)
	d := recovery.Data{
		Incarnation: id.Incarnation, ClusterID: cmp.Or(r.ClusterID, id.ClusterID), Voters: voters,
		Term: r.Term, Index: r.Index, LastWrite: r.LastWrite, Locks: r.Locks, LongestLease: r.LongestLease, PauseLeft: r.PauseLeft,
		Diverged:   !missing(filepath.Join(dir, datadir.Diverged)),
		Superseded: !missing(filepath.Join(dir, datadir.Superseded)),
		Reverted:   !missing(filepath.Join(dir, revertedFile)),
	}
	if err := cmp.Or(errLog, errVoters); err != nil {
		d.Problem = exit.OneLine(err)
	}
	return d
}

// voterAddress matches node.incarnation@host:port. A remark follows the address of a non-voter.
var voterAddress = regexp.MustCompile(`^(\S+)\.([0-9a-f]+)@\S+$`)

// readVoters returns the incarnation of each voter in a stopped node's newest configuration.
func readVoters(dir string) (map[string]string, error) {
	d, err := cluster.OpenStopped(dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()

	var newest cluster.Record
	for _, s := range d.Snapshots {
		if s.Problem == nil {
			newest = cluster.Record{Index: s.Index, Members: s.Members}
		}
	}
	for r := range d.Records {
		if r.Type == "members" && r.Index > newest.Index {
			newest = r
		}
	}

	voters := map[string]string{}
	for _, member := range newest.Members {
		if m := voterAddress.FindStringSubmatch(member); m != nil {
			voters[m[1]] = m[2]
		}
	}
	return voters, nil
}
