package command

import (
	"fmt"
	"slices"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

// settingVariables returns the environment variables of all commands' settings. The commands share one
// environment, so each accepts those of the others.
func (a *app) settingVariables() []string {
	var names []string
	for _, ct := range a.tables {
		if ct.table.Local() {
			continue
		}
		for _, s := range ct.table.Rows() {
			names = append(names, s.Env())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (a *app) unknownVariables() []settings.UnknownVariable {
	unknown := settings.UnknownVariables(a.environ, a.settingVariables(), a.knownVariables())
	return slices.DeleteFunc(unknown, func(v settings.UnknownVariable) bool { return numberedVariable.MatchString(v.Name) })
}

// warnOfMisspelledVariables is the environment check of the client commands. They run in the environment
// of other people's jobs, so they never fail because of it, and ignore unrelated variables.
func (a *app) warnOfMisspelledVariables() {
	for _, v := range a.unknownVariables() {
		if v.Meant != "" {
			fmt.Fprintf(a.Err, "holdfast: warning: %s\n", ignoredVariable(v))
		}
	}
}

// checkServeVariables is the environment check of "holdfast serve". A likely misspelling of a setting in
// t is an error, because the node would run without that setting. Other unknown variables are warnings.
func (a *app) checkServeVariables(t *settings.Table) (warnings []string, err error) {
	for _, v := range a.unknownVariables() {
		if slices.ContainsFunc(t.Rows(), func(s *settings.Setting) bool { return s.Env() == v.Meant }) {
			return nil, configf("environment variable %s: unknown setting; did you mean %s? Rename or unset it", v.Name, v.Meant)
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
