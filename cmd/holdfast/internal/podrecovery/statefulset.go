package podrecovery

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

// The StatefulSet's annotations.
const (
	// sizeAnnotation holds the number of replicas while a recovery keeps the nodes stopped.
	sizeAnnotation = "holdfast/stopped-replicas"
	// revertedAnnotation holds a JSON object with the reverted data directory of each pod that has one.
	revertedAnnotation = "holdfast/reverted"
)

func (set statefulSet) container() container   { return set.Spec.Template.container() }
func (set statefulSet) settings() nodeSettings { return set.Spec.Template.settings() }
func (set statefulSet) isStopped() bool        { return set.Spec.Replicas == 0 }

// recordedSize is 0 without a record.
func (set statefulSet) recordedSize() int {
	size, _ := strconv.Atoi(set.Annotations[sizeAnnotation])
	return max(size, 0)
}

func (set statefulSet) revertedDirs() (map[string]string, error) {
	dirs := map[string]string{}
	if err := json.Unmarshal([]byte(cmp.Or(set.Annotations[revertedAnnotation], "{}")), &dirs); err != nil {
		return nil, recovery.Refuse("the annotation %s is invalid (%v): remove it, and name the nodes in --reverted", revertedAnnotation, err)
	}
	return dirs, nil
}

// usesRevertedDir reports whether a pod would start from a directory that is recorded as reverted.
func (set statefulSet) usesRevertedDir() bool {
	dirs, _ := set.revertedDirs() // a look reports an invalid record
	return slices.Contains(slices.Collect(maps.Values(dirs)), set.settings().dataDir)
}

// mountOf returns the innermost mount that contains a path.
func (c container) mountOf(file string) (found mount) {
	for _, m := range c.VolumeMounts {
		if strings.HasPrefix(file+"/", path.Clean(m.MountPath)+"/") && len(m.MountPath) > len(found.MountPath) {
			found = m
		}
	}
	return found
}

func (set statefulSet) dataMount() mount { return set.container().mountOf(set.settings().dataDir) }

// claimTemplate returns the template of the data's claims, which has no name if there is none.
func (set statefulSet) claimTemplate() claim {
	for _, c := range set.Spec.VolumeClaimTemplates {
		if c.Name == set.dataMount().Name {
			return c
		}
	}
	return claim{}
}

func (set statefulSet) claimName(id string) string { return set.dataMount().Name + "-" + id }

// checkSupported refuses a StatefulSet on which the patches would not have their effect, or would cost data.
func (set statefulSet) checkSupported() error {
	c := set.container()
	if c.Name == "" {
		return recovery.Refuse("%s has no container named %s: name the StatefulSet of the holdfast nodes", set.Name, containerName)
	}
	for _, setting := range writtenSettings {
		if source := c.hiddenSource(setting); source != "" {
			return recovery.Refuse("the container's %s could set %s, which a recovery must read and change: "+
				"remove that from the StatefulSet, and put any value that it had under env, as %s", source, setting, variableName(setting))
		}
	}

	config, err := c.settings()
	switch {
	case err != nil:
		return recovery.Refuse(`the nodes cannot start with the StatefulSet's settings (%v): see "Fix a broken pod" in the manual`, err)
	case set.claimTemplate().Name == "" || set.dataMount().SubPathExpr != "":
		return recovery.Refuse("the data directory %s is not at a fixed path on a volume of volumeClaimTemplates: correct %s",
			config.dataDir, variableName(dataDirSetting))
	case set.Spec.UpdateStrategy.RollingUpdate.Partition > 0:
		return recovery.Refuse("a rollout partition would start pods with their old settings: set spec.updateStrategy.rollingUpdate.partition to 0")
	case set.Spec.Retention.WhenScaled == "Delete":
		return recovery.Refuse("scaling to 0 would erase the volumes: set spec.persistentVolumeClaimRetentionPolicy.whenScaled to Retain")
	case set.Spec.Ordinals.Start != 0:
		return recovery.Refuse("the pods' numbers begin at %d: scale the StatefulSet to 0, and remove spec.ordinals", set.Spec.Ordinals.Start)
	case set.Spec.PodManagementPolicy != "Parallel":
		return recovery.Refuse("the survivor would wait for the pods before it: create the StatefulSet again with podManagementPolicy: Parallel")
	}
	return nil
}

// update is one change of the StatefulSet.
type update struct {
	replicas    int
	env         environment
	annotations map[string]string // an empty value removes one
}

// patchFor returns a patch that fails unless the StatefulSet's spec is still this one.
func (set statefulSet) patchFor(u update) []patchOp {
	ops := []patchOp{
		{"test", "/metadata/uid", set.UID},
		{"test", "/metadata/generation", set.Generation},
		{"add", "/spec/replicas", u.replicas},
		{"add", fmt.Sprintf("/spec/template/spec/containers/%d/env", set.Spec.Template.containerIndex()), u.env},
	}
	if len(set.Annotations) == 0 {
		ops = append(ops, patchOp{"add", "/metadata/annotations", map[string]string{}})
	}
	for _, key := range slices.Sorted(maps.Keys(u.annotations)) {
		pointer := "/metadata/annotations/" + strings.ReplaceAll(key, "/", "~1")
		if value := u.annotations[key]; value != "" {
			ops = append(ops, patchOp{"add", pointer, value})
		} else if set.Annotations[key] != "" {
			ops = append(ops, patchOp{"remove", pointer, nil})
		}
	}
	return ops
}

// stopped returns the update that stops all nodes.
func (set statefulSet) stopped(size int) update {
	return update{0, set.container().Env.with(joinOnlySetting, "true"), map[string]string{sizeAnnotation: strconv.Itoa(size)}}
}

// running returns the update that runs all nodes with the settings of a recovery.
func (set statefulSet) running(size int, l recovery.Lineage) update {
	env := set.container().Env.with(dataDirSetting, set.settings().dirOf(l)).with(joinOnlySetting, "true")
	return update{size, env, map[string]string{sizeAnnotation: ""}}
}
