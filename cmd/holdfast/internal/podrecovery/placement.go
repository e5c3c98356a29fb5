package podrecovery

import (
	"encoding/json"
	"slices"
	"strings"
)

// These types hold the rules by which Kubernetes selects pods, and places them on machines.

type affinity struct {
	Machines json.RawMessage `json:"nodeAffinity,omitempty"`
	Anti     struct {
		Required []affinityTerm `json:"requiredDuringSchedulingIgnoredDuringExecution"`
	} `json:"podAntiAffinity,omitzero"`
}

type affinityTerm struct {
	TopologyKey string        `json:"topologyKey"`
	Selector    labelSelector `json:"labelSelector"`
}

type labelSelector struct {
	MatchLabels      map[string]string `json:"matchLabels,omitempty"`
	MatchExpressions []requirement     `json:"matchExpressions,omitempty"`
}

type requirement struct {
	Key      string   `json:"key"`
	Operator string   `json:"operator"`
	Values   []string `json:"values,omitempty"`
}

func (s labelSelector) matches(labels map[string]string) bool {
	for key, value := range s.MatchLabels {
		if labels[key] != value {
			return false
		}
	}
	for _, r := range s.MatchExpressions {
		value, exists := labels[r.Key]
		isListed := exists && slices.Contains(r.Values, value)
		holds := map[string]bool{"In": isListed, "NotIn": !isListed, "Exists": exists, "DoesNotExist": !exists}
		if !holds[r.Operator] {
			return false
		}
	}
	return true
}

// requiredKeys returns the labels without which the selector does not match.
func (s labelSelector) requiredKeys() (keys []string) {
	for key := range s.MatchLabels {
		keys = append(keys, key)
	}
	for _, r := range s.MatchExpressions {
		if r.Operator == "In" || r.Operator == "Exists" {
			keys = append(keys, r.Key)
		}
	}
	return keys
}

type spreadConstraint struct {
	WhenUnsatisfiable string        `json:"whenUnsatisfiable"`
	Selector          labelSelector `json:"labelSelector"`
}

type taint struct{ Key, Value, Effect string }

// String returns the taint as "kubectl taint" takes it.
func (t taint) String() string { return strings.TrimSuffix(t.Key+"="+t.Value, "=") + ":" + t.Effect }

// keepsOff reports whether the taint keeps a new pod with these tolerations off its machine.
func (t taint) keepsOff(tolerations []toleration) bool {
	return t.Effect != "PreferNoSchedule" && !slices.ContainsFunc(tolerations, t.isToleratedBy)
}

func (t taint) isToleratedBy(o toleration) bool {
	hasKey := o.Key == "" || o.Key == t.Key
	hasEffect := o.Effect == "" || o.Effect == t.Effect
	needsEqualValue := o.Operator == "" || o.Operator == "Equal" // an operator that is unknown here proves nothing
	return hasKey && hasEffect && (!needsEqualValue || o.Value == t.Value)
}

type toleration struct {
	Key      string `json:"key,omitempty"`
	Operator string `json:"operator,omitempty"`
	Value    string `json:"value,omitempty"`
	Effect   string `json:"effect,omitempty"`
	Seconds  *int64 `json:"tolerationSeconds,omitempty"`
}
