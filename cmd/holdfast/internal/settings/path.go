package settings

import (
	"fmt"
	"os"
	"os/user"
	"strings"
)

// ExpandPath replaces a leading ~ or ~user with that home directory. A shell does not do so in
// --flag=~/path, within quotes, in a systemd unit or in a configuration file.
//
// A path that exists as written, under a directory named "~", keeps its meaning and is returned with a
// leading "./": a node whose data is there must not start from an empty directory. If both paths exist,
// neither is chosen.
func ExpandPath(path string) (string, error) {
	if !strings.HasPrefix(path, "~") {
		return path, nil
	}
	name, _, isDir := strings.Cut(path[1:], "/")
	literal := "./" + path
	home, err := homeDir(name)
	switch {
	case err != nil && (exists(literal) || (name != "" && !isDir)): // a file name such as ~backup.tar
		return literal, nil
	case err != nil:
		return "", fmt.Errorf("expand %q: %w; write the full path", path, err)
	}
	expanded := home
	if isDir {
		expanded = strings.TrimSuffix(home, "/") + path[1+len(name):]
	}
	switch {
	case !exists(literal):
		return expanded, nil
	case exists(expanded):
		return "", fmt.Errorf("%q is ambiguous: both %q and %q exist; write one of those", path, expanded, literal)
	}
	return literal, nil
}

// homeDir returns the home directory of the named user, or of the current user if name is empty.
func homeDir(name string) (string, error) {
	lookup := func() (*user.User, error) { return user.Lookup(name) }
	if name == "" {
		if home, err := os.UserHomeDir(); err == nil {
			return home, nil
		}
		lookup = user.Current // HOME is unset, as in some services
	}
	u, err := lookup()
	if err != nil {
		return "", err
	}
	if u.HomeDir == "" {
		return "", fmt.Errorf("user %s has no home directory", u.Username)
	}
	return u.HomeDir, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
