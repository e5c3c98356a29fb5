package settings

import (
	"slices"
	"strings"
)

// mayBeEmpty lists the flags for which an empty value turns no condition or guard off. Any other flag refuses one, because
// it most likely comes from an unset variable.
var mayBeEmpty = []string{
	// These override the environment's credentials, so that a client connects without them.
	"tls-ca", "tls-cert", "tls-key", "secret-file",
	// These filter what a command shows.
	"prefix", "since", "until", "before", "node",
	// These add or permit nothing when they are empty.
	"value", "hosts", "clients", "admins", "peers", "lost", "lost-dir", "metrics-prefixes", "http-addr", "admin-listen", "plot",
	// These get a default that is derived from other settings.
	"label", "image", "user", "advertise-client-addr", "advertise-peer-addr", "advertise-admin-addr", "advertise-http-addr",
}

// checkEmptyFlag returns an error if the text of a flag is empty, and must not be.
func (s *Setting) checkEmptyFlag(text string) error {
	if s.many {
		text = strings.Trim(text, ", \t\r\n") // as from "$a,$b"
	}
	if text != "" || slices.Contains(mayBeEmpty, s.Name) {
		return nil
	}
	return &Error{
		Setting: s.Name, Source: "--" + s.Name,
		Reason: "the value is empty, as from an unset variable", Fix: "give one, or leave the flag out",
	}
}
