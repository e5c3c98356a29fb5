package cli

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// otherVariable matches the variables that are not settings: those that "holdfast lock" sets for its command, and
// those of the Helm chart's rollout check.
var otherVariable = regexp.MustCompile(`^HOLDFAST_((KEY|TOKEN|SLOT)(_[0-9]+)?|LEASE|ROLLOUT_(NODES|RESTARTS))$`)

// UnknownVariables returns the HOLDFAST_* variables that no command reads. The commands share one environment, so
// each accepts those of the others.
func UnknownVariables(env *Env) []settings.UnknownVariable {
	var names []string
	for _, t := range slices.Concat(slices.Collect(maps.Values(env.tables))...) {
		for _, s := range t.Rows() {
			if !t.Local() {
				names = append(names, s.Env())
			}
		}
	}
	slices.Sort(names)
	unknown := settings.UnknownVariables(env.Environ, slices.Compact(names), nil)
	return slices.DeleteFunc(unknown, func(v settings.UnknownVariable) bool { return otherVariable.MatchString(v.Name) })
}

// LoadVariables applies the environment to the settings of a client command. Those run in the environment of other
// people's jobs, so they only warn of a misspelled variable, and ignore unrelated ones.
func LoadVariables(env *Env, cmd *cobra.Command) error {
	for _, v := range UnknownVariables(env) {
		if v.Meant != "" {
			env.Warnf("warning: %s", ignoredVariable(v))
		}
	}
	for _, t := range env.tables[cmd] {
		if err := t.Load(settings.Sources{Environ: env.Environ}); err != nil {
			return err
		}
	}
	return nil
}

// CheckVariables is the environment check of "holdfast serve". A likely misspelling of a setting in
// t is an error, because the node would run without that setting. Other unknown variables are warnings.
func CheckVariables(env *Env, t *settings.Table) (warnings []string, err error) {
	for _, v := range UnknownVariables(env) {
		if slices.ContainsFunc(t.Rows(), func(s *settings.Setting) bool { return s.Env() == v.Meant }) {
			return nil, exit.Configf("environment variable %s: unknown setting; did you mean %s? Rename or unset it", v.Name, v.Meant)
		}
		warnings = append(warnings, ignoredVariable(v))
	}
	return warnings, nil
}

func ignoredVariable(v settings.UnknownVariable) string {
	text := "environment variable " + v.Name + " is not a setting and is ignored"
	if v.Meant != "" {
		text += "; did you mean " + v.Meant + "?"
	}
	return text
}

// RefuseVariables returns the error for environment variables that are named after flags, but cannot replace them. It
// returns nil if there are none.
func RefuseVariables(names, flags []string) error {
	switch len(names) {
	case 0:
		return nil
	case 1:
		return exit.Configf("environment variable %s has no effect; give %s on the command line, or unset the variable", names[0], flags[0])
	}
	return exit.Configf("environment variables %s have no effect; give %s on the command line, or unset the variables",
		strings.Join(names, " and "), strings.Join(flags, " and "))
}
