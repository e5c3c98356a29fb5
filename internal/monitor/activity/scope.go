package activity

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Scope is the body of /v1/identity: the key prefixes that the caller may see. The empty prefix covers every key.
// It follows from the access rules alone, so it does not reveal whether hidden keys exist.
type Scope struct {
	Identity string   `json:"identity"`
	Locks    []string `json:"lock_prefixes"`  // in lists of locks
	Query    []string `json:"query_prefixes"` // in values, waiters, contention and history
}

// Restriction says what a list of the keys under prefix leaves out, or returns "" if the list is complete.
// visible is s.Locks or s.Query.
func (s Scope) Restriction(visible []string, prefix string) string {
	if slices.ContainsFunc(visible, func(p string) bool { return strings.HasPrefix(prefix, p) }) {
		return ""
	}
	if len(visible) == 0 {
		return fmt.Sprintf("identity %q may see no keys; use other credentials, or give it the query permission in the access file", s.Identity)
	}
	quoted := make([]string, len(visible))
	for i, p := range visible {
		quoted[i] = strconv.Quote(p)
	}
	text := fmt.Sprintf("identity %q may see only keys that start with %s", s.Identity, strings.Join(quoted, " or "))
	if !slices.ContainsFunc(visible, func(p string) bool { return strings.HasPrefix(p, prefix) }) {
		text += fmt.Sprintf(", so nothing is shown for %q", prefix)
	}
	return text
}
