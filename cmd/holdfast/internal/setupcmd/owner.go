package setupcmd

import (
	"os/exec"
	"os/user"
	"strconv"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

// lookupOwner returns the IDs of a user and its primary group. name may be a user ID. If that has no account, as for
// the user of a container, the group is -1.
func lookupOwner(env *cli.Env, name string) (uid, gid int, err error) {
	userID, groupID := accountIDs(env, name)
	uid = parseID(userID)
	if uid < 0 {
		return 0, 0, exit.Configf("unknown user %q; create it, or set --user to another name or a numeric ID "+
			"(the package creates the user holdfast)", name)
	}
	return uid, parseID(groupID), nil
}

// accountIDs returns the IDs of an account as text. Without such an account, it returns name as the user ID.
func accountIDs(env *cli.Env, name string) (uid, gid string) {
	if u, err := user.Lookup(name); err == nil {
		return u.Uid, u.Gid
	}
	// In a static binary, os/user reads only /etc/passwd. getent also asks directory services such as LDAP.
	entry, _ := exec.Command("getent", "passwd", "--", name).Output()
	if fields := strings.Split(string(entry), ":"); len(fields) > 3 {
		return fields[2], fields[3]
	}
	if name == env.Getenv("SUDO_USER") {
		return env.Getenv("SUDO_UID"), env.Getenv("SUDO_GID")
	}
	return name, ""
}

// parseID returns -1 unless text is a user or group ID.
func parseID(text string) int {
	const noChange = 1<<32 - 1 // what chown takes for -1
	id, err := strconv.ParseUint(text, 10, 32)
	if err != nil || id == noChange {
		return -1
	}
	return int(id)
}
