package podrecovery

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// kubectlLine begins a command for the operator.
func (t target) kubectlLine() string {
	return fmt.Sprintf("kubectl --context %s -n %s", escape.ShellWord(t.context), t.namespace)
}

// execLine begins a holdfast command that runs in a pod.
func (t target) execLine(id string) string {
	return fmt.Sprintf("%s exec %s -c %s -- %s", t.kubectlLine(), id, containerName, program)
}

func (t target) retainLine(volume string) string {
	return fmt.Sprintf(`%s patch pv %s -p '{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}'`, t.kubectlLine(), volume)
}

// sameVolumeLine returns a command that fails once the claim has been replaced.
func (t target) sameVolumeLine(c claim) string {
	return fmt.Sprintf("%s get pvc %s -o jsonpath='{.spec.volumeName}' | grep -x %s", t.kubectlLine(), c.Name, c.volume())
}

// finish applies the operator's choice of a pause. It prints the final steps even if that fails.
func (s *site) finish(now recovery.Situation) error {
	s.inferHosts()
	errPause := now.ApplyChosenPause(s.nodes)
	if err := s.askNodes(); err != nil {
		return err
	}
	s.inferHosts()
	return cmp.Or(s.showResult(now), errPause)
}

// showResult reports the nodes as they were last asked, and the steps that remain.
func (s *site) showResult(now recovery.Situation) error {
	var voters, missing []string
	for _, n := range s.nodes {
		if why := s.notReadyVoter(n); why == "" {
			voters = append(voters, n.ID)
		} else {
			missing = append(missing, n.ID+": "+why)
		}
	}
	if len(voters) == 0 {
		return fmt.Errorf("no node is a ready voter: %s", strings.Join(missing, "; "))
	}

	s.Say("recovered: these nodes are ready voters: %s", strings.Join(voters, " "))
	for _, line := range missing {
		s.Say("  still missing is %s", line)
	}
	inPod := s.execLine(voters[0])
	now.ShowPause(s.nodes, inPod)

	s.Say("")
	s.Say("Take these steps before automation resumes or a lost machine returns. With the old settings, a held key can be granted.")
	if s.set.Labels[chartLabel] != "" {
		s.showValues()
	} else {
		s.showVariables()
	}
	s.showVolumes(inPod)
	s.Say(`3. Take a backup: see "Backups" in the manual for Kubernetes.`)
	return nil
}

// showBlock prints lines to paste. They are not indented, because that would change the meaning of YAML.
func (s *site) showBlock(lines ...string) {
	s.Say("")
	for _, line := range lines {
		s.Say("%s", line)
	}
	s.Say("")
}

// showChain prints commands of which each runs only if the one before has succeeded.
func (s *site) showChain(commands ...string) {
	s.showBlock(strings.Split(strings.Join(commands, " &&\n  "), "\n")...)
}

const (
	chartLabel        = "helm.sh/chart"
	releaseAnnotation = "meta.helm.sh/release-name" // absent if a reconciler has only rendered the chart
)

func (s *site) showValues() {
	values := []string{"settings:"}
	var assignments []string
	for _, setting := range writtenSettings {
		v := s.set.container().Env.get(setting)
		if v.Name == "" {
			continue
		}
		text := strconv.Quote(v.Value)
		if setting == joinOnlySetting {
			text = v.Value
		}
		values = append(values, fmt.Sprintf("  %s: %s", setting, text))
		assignments = append(assignments, fmt.Sprintf("settings.%s=%s", setting, v.Value))
	}

	s.Say("1. Merge this into every copy of your values, and commit it:")
	s.showBlock(values...)
	release := s.set.Annotations[releaseAnnotation]
	if release == "" {
		s.Say("   Apply or sync the values. That restarts no pod.")
		return
	}
	s.Say("   Apply it, and delete Helm's earlier revisions, because a rollback to one would undo the recovery.")
	s.Say("   Use the path of the installed chart, %s, so that no pod restarts. If Helm 4 reports a conflict,", s.set.Labels[chartLabel])
	s.Say("   add --force-conflicts.")
	s.showChain(
		fmt.Sprintf("helm --kube-context %s -n %s upgrade %s deploy/helm/holdfast --reuse-values --set %s",
			escape.ShellWord(s.context), s.namespace, escape.ShellWord(release), escape.ShellWord(strings.Join(assignments, ","))),
		fmt.Sprintf("%s delete secret -l %s", s.kubectlLine(), cli.ShellQuote("owner=helm,name="+release+",status notin (deployed)")))
}

func (s *site) showVariables() {
	env := s.set.container().Env
	var lines []string
	place := "first"
	for _, v := range env {
		if slices.ContainsFunc(writtenSettings, func(setting string) bool { return variableName(setting) == v.Name }) {
			lines = append(lines, fmt.Sprintf("- {name: %s, value: %q} # %s", v.Name, v.Value, place))
		}
		place = "after " + v.Name
	}

	s.Say("1. Put these under env in every copy of your StatefulSet's manifest, in place of any earlier values.")
	s.Say("   Then commit and apply it. With the variables in these places, that restarts no pod.")
	s.showBlock(lines...)
}

// showVolumes prints commands that do nothing once the pod has started or has another volume, so a late or repeated
// paste cannot remove a voter.
func (s *site) showVolumes(inPod string) {
	s.Say(`2. Set the lost and reverted volumes aside, because "kubectl rollout undo" would start the old cluster on them.`)
	s.Say(`   For a pod that has started on such a volume, wait for three voters, and see "Replace a lost node" in the manual.`)
	kubectl := s.kubectlLine()
	reverted, _ := s.set.revertedDirs() // Look reports an invalid record
	for _, id := range s.ids {
		c := s.claimOf(id)
		p := s.pods[id]
		isGivenUp := s.isNamed(id) && !s.wasEmpty[id]
		// A repeat has no --reverted. The record outlives its recovery, so it counts only if it names the directory before this one.
		wasReverted := path.Clean(reverted[id]) == path.Dir(s.set.settings().dataDir) && !s.wasEmpty[id]
		waitsForVolume := p.Status.Phase == "Pending" && c.volume() != "" && (p.isUnschedulable() || isGivenUp)
		if s.runs(p) && (isGivenUp || wasReverted) {
			s.Say("   %s has started on the volume %s, which may have old data, unless it is newer than the loss.", id, c.volume())
		}
		if !waitsForVolume {
			continue
		}
		s.Say("   If the volume of %s is lost, this retains it, and gives the pod a new one:", id)
		s.showChain(
			inPod+" healthcheck --ready",
			fmt.Sprintf("%s get pod %s -o jsonpath='{.status.phase}' | grep -x Pending", kubectl, id),
			s.sameVolumeLine(c),
			s.retainLine(c.volume()),
			fmt.Sprintf("%s delete pvc %s --wait=false", kubectl, c.Name),
			fmt.Sprintf("%s delete pod %s --wait=false", kubectl, id))
	}
}
