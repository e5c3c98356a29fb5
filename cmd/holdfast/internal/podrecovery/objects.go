package podrecovery

import (
	"encoding/json"
	"slices"
)

// These types hold the parts of Kubernetes' objects that a recovery reads or writes.

type metadata struct {
	Name              string            `json:"name,omitempty"`
	GenerateName      string            `json:"generateName,omitempty"`
	UID               string            `json:"uid,omitempty"`
	Generation        int64             `json:"generation,omitempty"`
	DeletionTimestamp string            `json:"deletionTimestamp,omitempty"`
	Labels            map[string]string `json:"labels,omitempty"`
	Annotations       map[string]string `json:"annotations,omitempty"`
}

func (m metadata) name() string        { return m.Name }
func (m metadata) isTerminating() bool { return m.DeletionTimestamp != "" }

type statefulSet struct {
	metadata `json:"metadata"`
	Spec     struct {
		Replicas             int
		Selector             labelSelector
		Template             pod
		VolumeClaimTemplates []claim
		PodManagementPolicy  string
		Ordinals             struct{ Start int }
		UpdateStrategy       struct{ RollingUpdate struct{ Partition int } }
		Retention            struct{ WhenScaled string } `json:"persistentVolumeClaimRetentionPolicy"`
	}
	Status struct {
		ObservedGeneration int64
		Replicas           int
	}
}

type pod struct {
	metadata `json:"metadata"`
	Spec     podSpec
	Status   podStatus
}

// podSpec omits the fields that an idle pod must not inherit from the template, such as init containers.
type podSpec struct {
	NodeName       string             `json:"nodeName,omitempty"`
	Containers     []container        `json:"containers"`
	Volumes        []volume           `json:"volumes,omitempty"`
	Affinity       affinity           `json:"affinity,omitzero"`
	Spread         []spreadConstraint `json:"topologySpreadConstraints,omitempty"`
	Tolerations    []toleration       `json:"tolerations,omitempty"`
	ReadinessGates []readinessGate    `json:"readinessGates,omitempty"`
	RestartPolicy  string             `json:"restartPolicy,omitempty"`
	Deadline       int                `json:"activeDeadlineSeconds,omitempty"`
	MountsToken    bool               `json:"automountServiceAccountToken"`
	ServiceLinks   bool               `json:"enableServiceLinks"`

	SecurityContext    json.RawMessage `json:"securityContext,omitempty"`
	HostUsers          json.RawMessage `json:"hostUsers,omitempty"`
	ImagePullSecrets   json.RawMessage `json:"imagePullSecrets,omitempty"`
	NodeSelector       json.RawMessage `json:"nodeSelector,omitempty"`
	ServiceAccountName string          `json:"serviceAccountName,omitempty"`
	PriorityClassName  string          `json:"priorityClassName,omitempty"`
	RuntimeClassName   string          `json:"runtimeClassName,omitempty"`
	SchedulerName      string          `json:"schedulerName,omitempty"`
}

type readinessGate struct {
	Condition string `json:"conditionType"`
}

type container struct {
	Name            string                    `json:"name"`
	Image           string                    `json:"image"`
	ImagePullPolicy string                    `json:"imagePullPolicy,omitempty"`
	Command         []string                  `json:"command,omitempty"`
	Args            []string                  `json:"args,omitempty"`
	Env             environment               `json:"env,omitempty"`
	EnvFrom         []struct{ Prefix string } `json:"envFrom,omitempty"`
	Resources       resources                 `json:"resources"`
	SecurityContext json.RawMessage           `json:"securityContext,omitempty"`
	VolumeMounts    []mount                   `json:"volumeMounts,omitempty"`
}

type variable struct {
	Name      string          `json:"name"`
	Value     string          `json:"value,omitempty"`
	ValueFrom json.RawMessage `json:"valueFrom,omitempty"`
}

type resources struct {
	Requests map[string]string `json:"requests,omitempty"`
	Limits   map[string]string `json:"limits,omitempty"`
}

type mount struct {
	Name        string `json:"name"`
	MountPath   string `json:"mountPath"`
	SubPath     string `json:"subPath,omitempty"`
	SubPathExpr string `json:"subPathExpr,omitempty"`
}

type volume struct {
	Name  string `json:"name"`
	Claim struct {
		Name string `json:"claimName"`
	} `json:"persistentVolumeClaim,omitzero"`
	Secret struct {
		SecretName string
		Items      []struct{ Key, Path string }
	} `json:"secret,omitzero"`
}

type podStatus struct {
	Phase, Message    string
	Conditions        conditions
	ContainerStatuses []containerStatus
}

type containerStatus struct {
	Name  string
	State containerState
}

type containerState struct{ Waiting, Running, Terminated *stateDetail }

type stateDetail struct {
	Reason, Message string
	ExitCode        int
}

type condition struct{ Type, Status, Reason, Message string }

type conditions []condition

func (list conditions) get(kind string) condition {
	for _, c := range list {
		if c.Type == kind {
			return c
		}
	}
	return condition{}
}

func (list conditions) isReady() bool { return list.get("Ready").Status == "True" }

// containerName is that of the node, and of an idle pod's container. A service mesh may add others.
const containerName = "holdfast"

func (p pod) containerIndex() int {
	return slices.IndexFunc(p.Spec.Containers, func(c container) bool { return c.Name == containerName })
}

func (p pod) container() container {
	if i := p.containerIndex(); i >= 0 {
		return p.Spec.Containers[i]
	}
	return container{}
}

func (p pod) state() containerState {
	for _, c := range p.Status.ContainerStatuses {
		if c.Name == containerName {
			return c.State
		}
	}
	return containerState{}
}

func (p pod) exists() bool   { return p.Name != "" }
func (p pod) hasEnded() bool { return p.Status.Phase == "Failed" || p.state().Terminated != nil }

// cannotStart reports a failure such as ErrImagePull. A volume that does not mount leaves the pod in ContainerCreating.
func (p pod) cannotStart() bool {
	waiting := p.state().Waiting
	return waiting != nil && !slices.Contains([]string{"ContainerCreating", "PodInitializing"}, waiting.Reason)
}

func (p pod) isUnschedulable() bool {
	return p.Status.Conditions.get("PodScheduled").Reason == "Unschedulable"
}

type claim struct {
	metadata `json:"metadata"`
	Spec     map[string]any
}

// volume is empty unless the claim is bound.
func (c claim) volume() string {
	name, _ := c.Spec["volumeName"].(string)
	return name
}

// machine is what Kubernetes calls a Node.
type machine struct {
	metadata `json:"metadata"`
	Spec     struct {
		Unschedulable bool
		Taints        []taint
	}
	Status struct{ Conditions conditions }
}
