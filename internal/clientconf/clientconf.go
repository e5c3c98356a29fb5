// Package clientconf reads the settings with which a client reaches a cluster: the list of endpoints, and the
// files for TLS and the secret. The commands and the Go client share it, so that a setting means the same to
// both. It may import only the standard library and packages that do the same.
package clientconf

import (
	"fmt"
	"strings"
	"sync"
	"unicode"

	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// SplitEndpoints splits a list of addresses at commas and white space.
func SplitEndpoints(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// Secret returns the only line of a file, without the white space around it.
func Secret(file string) (string, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return "", err
	}
	secret := strings.TrimSpace(string(text))
	if secret == "" {
		return "", fmt.Errorf("%s %s", file, textfile.DescribeEmpty(file))
	}
	if strings.Contains(secret, "\n") {
		return "", fmt.Errorf("%s has more than one line", file)
	}
	return secret, nil
}

// FollowSecret checks a secret's file and returns a function that reads it again. That function returns the last
// secret while the file is missing or invalid, as it may be during a rotation.
func FollowSecret(file string) (func() (string, error), error) {
	secret, err := Secret(file)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	return func() (string, error) {
		mu.Lock()
		defer mu.Unlock()
		if newest, err := Secret(file); err == nil {
			secret = newest
		}
		return secret, nil
	}, nil
}
