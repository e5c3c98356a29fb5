package settings

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// serviceLink matches the service link variables that Kubernetes injects into every pod for each
// service in its namespace. A service named "holdfast" or "holdfast-peer" produces variables with our
// prefix.
var serviceLink = regexp.MustCompile(`^HOLDFAST(_[A-Z0-9_]+)?_(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT(_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)$`)

var portOfLink = regexp.MustCompile(`_PORT_[0-9]+_(TCP|UDP|SCTP)_PORT$`)

// UnknownVariable is a HOLDFAST_* variable that no command reads.
type UnknownVariable struct {
	Name  string
	Meant string // the variable of which Name is a likely misspelling, if any
}

// UnknownVariables returns, sorted by name, the HOLDFAST_* variables in environ that are not among the
// names in settings or others and are not Kubernetes service links. A variable is not taken for a
// misspelling of one that is also set: HOLDFAST_NODE_IP beside HOLDFAST_NODE_ID is deliberate.
func UnknownVariables(environ, settings, others []string) []UnknownVariable {
	env := variables(environ)
	var unknown []UnknownVariable
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if slices.Contains(settings, name) || slices.Contains(others, name) || isServiceLink(name, env[name]) {
			continue
		}
		meant := misspelling(name, settings)
		if env[meant] != "" {
			meant = ""
		}
		unknown = append(unknown, UnknownVariable{name, meant})
	}
	return unknown
}

// variables returns the HOLDFAST_* variables that are not empty. It removes the carriage return that an
// environment file with CRLF leaves on each value.
func variables(environ []string) map[string]string {
	env := make(map[string]string)
	for _, pair := range environ {
		name, text, _ := strings.Cut(pair, "=")
		text = strings.TrimRight(text, "\r\n")
		if strings.HasPrefix(name, Prefix) && text != "" {
			env[name] = text
		}
	}
	return env
}

// isServiceLink reports whether a variable is a Kubernetes service link. A bare NAME_PORT counts only
// if it holds a URL, so that a mistaken HOLDFAST_CLIENT_PORT=7420 is still reported.
func isServiceLink(name, text string) bool {
	if !serviceLink.MatchString(name) {
		return false
	}
	return !strings.HasSuffix(name, "_PORT") || strings.HasSuffix(name, "_SERVICE_PORT") ||
		strings.Contains(text, "://") || portOfLink.MatchString(name)
}
