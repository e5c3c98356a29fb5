package setupcmd

import (
	"bytes"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recoverycli"
)

// Look tries ssh to an absent host only once, because each attempt takes 10 s of the holders' leases. If its node
// starts, the admin port shows that.
func (s *sshSite) Look() []recovery.Node {
	var all sync.WaitGroup
	for i := range s.nodes {
		n := &s.nodes[i]
		all.Go(func() {
			if !n.Absent {
				s.examine(n)
			}
			s.readStatus(n)
			startedInBetween := n.Status != nil && n.Host != nil && !n.Host.Running
			if startedInBetween { // the report may lack the directory that it runs from
				s.examine(n)
			}
		})
	}
	all.Wait()
	return slices.Clone(s.nodes)
}

func (s *sshSite) readStatus(n *recovery.Node) {
	st := s.status(n.ID)
	n.Status = st.Status
	n.StatusError = st.Error
	n.Refuses = st.Refused
}

// comparedFiles are read from each host and compared here with those that the recovery would push.
var comparedFiles = []string{accessFile, caFile, sumsFile}

// reportMarker precedes each of those files and the report, and thus separates them from whatever a login script prints.
const reportMarker = "holdfast-report:"

func (s *sshSite) examine(n *recovery.Node) {
	n.Host = nil
	const mark = "echo " + reportMarker + "; "
	printFiles := "for file in " + strings.Join(comparedFiles, " ") + "; do " + mark + "cat " + configDir + "/$file 2>/dev/null; done; "
	out, err := s.on(n.ID, printFiles+mark+`holdfast examine-host "$@"`, s.plan.name, n.ID, n.DataDir)
	if err == nil {
		err = s.readReport(n, out)
	}

	switch code := recoverycli.ExitCode(err); {
	case err == nil:
	case code == exit.Usage || code == exit.NotFound:
		n.HostError = "its host lacks a holdfast that can store the pause: install this release's package there, and repeat the command"
	default:
		n.Absent = code == sshFailed
		n.HostError = err.Error()
	}
}

func (s *sshSite) readReport(n *recovery.Node, out []byte) error {
	separator := []byte(reportMarker + "\n")
	_, rest, _ := bytes.Cut(out, separator)
	installed := map[string][]byte{}
	for _, name := range comparedFiles {
		installed[name], rest, _ = bytes.Cut(rest, separator)
	}

	var host hostReport
	if err := json.NewDecoder(bytes.NewReader(rest)).Decode(&host); err != nil {
		return err
	}
	nextDir := filepath.Join(s.dir, "nodes", n.ID)
	next, err := readSource(nextDir)
	if err != nil {
		return err
	}
	host.noteStartProblem(s.ctx, nextDir, planFile) // the recovery pushes these settings after it has stopped the node
	n.Host = &host.Host
	n.Copy = next.compare(installed)
	return nil
}
