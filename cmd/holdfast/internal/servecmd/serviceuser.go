package servecmd

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

// checkServiceAccess checks that the node can use its files, when root checks the configuration on behalf of
// another user. If that user is only a guess, a failure is a warning. properties is the output of "systemctl show".
func (c *serveConfig) checkServiceAccess(properties string) (warnings []string, err error) {
	if unit := parseUnit(properties); c.isStartedBy(unit) {
		return c.hiddenFileWarnings(unit), checkAccessAs(unit["User"], unitGroups(unit), c.files())
	}
	name := ServiceUser
	ranAsRoot := false
	if info, err := os.Stat(c.node.DataDir); err == nil {
		if owner, err := user.LookupId(fmt.Sprint(info.Sys().(*syscall.Stat_t).Uid)); err == nil {
			ranAsRoot = owner.Uid == "0"
			if !ranAsRoot {
				name = owner.Username
			}
		}
	}
	if err = checkAccessAs(name, nil, c.files()); err != nil && (ranAsRoot || absolute(c.file) != ServiceConfig) {
		return []string{"unless the node runs as root: " + exit.OneLine(err)}, nil
	}
	return nil, err
}

// isStartedBy reports whether a systemd unit uses this configuration file.
func (c *serveConfig) isStartedBy(unit map[string]string) bool {
	return c.file != "" && strings.Contains(unit["ExecStart"], absolute(c.file)+" ")
}

func unitGroups(unit map[string]string) []string {
	return strings.Fields(unit["Group"] + " " + unit["SupplementaryGroups"])
}

// hiddenFileWarnings names the files that the unit's sandbox hides from the node.
func (c *serveConfig) hiddenFileWarnings(unit map[string]string) (warnings []string) {
	for _, file := range c.files() {
		path := resolveLinks(absolute(file))
		inHome := unit["ProtectHome"] == "yes" && within(path, "/home", "/root", "/run/user")
		inTmp := unit["PrivateTmp"] == "yes" && within(path, "/tmp", "/var/tmp")
		if inHome || inTmp {
			warnings = append(warnings, fmt.Sprintf("holdfast.service cannot see %s (ProtectHome=, PrivateTmp=); move it to /etc/holdfast", file))
		}
	}
	return warnings
}

// securityPaths returns the settings that name the access file and the TLS files.
func (c *serveConfig) securityPaths() []*string {
	s := &c.security
	return []*string{
		&s.accessFile,
		&s.client.Cert, &s.client.Key, &s.client.CA,
		&s.peer.Cert, &s.peer.Key, &s.peer.CA,
		&s.admin.Cert, &s.admin.Key, &s.admin.CA,
	}
}

// files returns the files that the node reads.
func (c *serveConfig) files() []string {
	files := []string{c.file}
	for _, path := range c.securityPaths() {
		files = append(files, *path)
	}
	slices.Sort(files)
	return slices.DeleteFunc(slices.Compact(files), func(file string) bool {
		info, err := os.Stat(file)
		return err != nil || !info.Mode().IsRegular()
	})
}

// checkAccessAs names each file that the user, with these further groups, cannot read. Only root can find that out.
func checkAccessAs(name string, groups, files []string) error {
	u, err := user.Lookup(name)
	if err != nil || os.Geteuid() != 0 {
		return nil
	}
	as := credential(u, groups)
	group := u.Gid
	if g, err := user.LookupGroupId(u.Gid); err == nil {
		group = g.Name
	}
	var problems []string
	for _, file := range files {
		path := resolveLinks(absolute(file))
		mode := "r"
		if !denied(as, "-r", absolute(file)) {
			continue
		}
		for dir := filepath.Dir(path); dir != "/" && denied(as, "-x", dir); dir = filepath.Dir(dir) {
			path = dir
			mode = "x"
		}
		problems = append(problems, fmt.Sprintf("user %s cannot read %s: move it, or run \"chgrp %s %s && chmod g+%s %[4]s\"", name, file, group, path, mode))
	}
	if len(problems) > 0 {
		return exit.Configf("%s", strings.Join(problems, "; "))
	}
	return nil
}

func credential(u *user.User, groups []string) *syscall.Credential {
	number := func(id string) uint32 {
		n, _ := strconv.ParseUint(id, 10, 32) // IDs are decimal on Unix
		return uint32(n)
	}
	as := &syscall.Credential{Uid: number(u.Uid), Gid: number(u.Gid)}
	ids, _ := u.GroupIds() // the primary group remains
	for _, name := range groups {
		if g, err := user.LookupGroup(name); err == nil {
			ids = append(ids, g.Gid)
		}
	}
	for _, id := range ids {
		as.Groups = append(as.Groups, number(id))
	}
	return as
}

// denied runs test(1) as the user, so that the kernel applies ACLs too. It is false if test cannot run.
func denied(as *syscall.Credential, flag, path string) bool {
	cmd := exec.Command("test", flag, path)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: as}
	return errors.As(cmd.Run(), new(*exec.ExitError))
}
