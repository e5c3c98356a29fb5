package setupcmd

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

const (
	scriptFile = "cluster.sh"
	scriptMode = 0o700
)

//go:embed cluster.sh
var scriptTemplate string

// A script carries the checksum of its own text, so that any release can tell whether the operator has edited it. The
// checksum is that of the text with checksumPlaceholder in place of its line.
const checksumPlaceholder = "\n# @CHECKSUM@\n"

var checksumLine = regexp.MustCompile(`\n# sha256:[0-9a-f]{64}\n`)

func addChecksum(script string) string {
	return strings.Replace(script, checksumPlaceholder, "\n# sha256:"+checksum([]byte(script))+"\n", 1)
}

// isUnedited reports whether a file is a script as setup has written it, apart from its line endings.
func isUnedited(path string) bool {
	text, err := textfile.Read(path)
	if err != nil || !checksumLine.Match(text) {
		return false
	}
	return addChecksum(checksumLine.ReplaceAllString(string(text), checksumPlaceholder)) == string(text)
}

// renderScript returns the script for a plan. sources is the content of cluster.yaml followed by that of access.yaml.
func renderScript(p plan, sources []byte) []byte {
	nodes := "\n"
	for _, n := range p.nodes {
		nodes += fmt.Sprintf("%s %s %s %s\n", n.id, n.host, n.addr(connect.AdminPort), n.addr(connect.ClientPort))
	}
	values := strings.NewReplacer(
		"'@CLUSTER@'", cli.ShellQuote(p.name),
		"'@NODES@'", cli.ShellQuote(nodes),
		"'@CLIENTS@'", cli.ShellQuote(strings.Join(p.clients, " ")),
		"'@SOURCES@'", cli.ShellQuote(cksum(sources)),
	)
	return []byte(addChecksum(values.Replace(scriptTemplate)))
}

// updateScript brings the script up to date, and reports whether it has changed. It never fails the command: the
// directories are complete without the script, and an outdated script refuses to run.
func updateScript(env *cli.Env, dir string, p plan) (wrote bool) {
	wrote, err := writeScript(dir, p)
	if err != nil {
		env.Warnf("warning: %v", err)
	}
	return wrote
}

// currentScript returns the path by which a shell runs the script that setup has last written.
func currentScript(dir string) string {
	path := filepath.Clean(dir) + "/" + scriptFile // Join would drop the "./" that a shell needs
	if !missing(path + pendingSuffix) {
		return path + pendingSuffix
	}
	return path
}

// writeScript replaces only a script that setup has written. Beside any other file, it leaves the new version.
func writeScript(dir string, p plan) (wrote bool, err error) {
	var sources []byte
	for _, name := range []string{planFile, accessFile} {
		raw, err := os.ReadFile(filepath.Join(dir, name)) // the bytes that cksum reads, so not textfile.Read
		if err != nil {
			return false, err
		}
		sources = append(sources, raw...)
	}
	next := renderScript(p, sources)
	if err := nameFormedCluster(dir); err != nil {
		return false, err
	}

	path := filepath.Join(dir, scriptFile)
	pending := path + pendingSuffix
	info, err := os.Lstat(path)
	isNew := errors.Is(err, fs.ErrNotExist)
	// A symbolic link may lead to the script of another directory.
	isGenerated := err == nil && info.Mode().IsRegular() && isUnedited(path)
	if !isNew && !isGenerated {
		if err := writeFile(pending, next, scriptMode, -1, -1); err != nil {
			return false, err
		}
		return false, fmt.Errorf("kept your %s, and saved the current script as %s; "+
			"move yours aside and run the command again, or call that one instead", path, scriptFile+pendingSuffix)
	}

	current, _ := os.ReadFile(path) // empty if it is new
	isCurrent := bytes.Equal(current, next) && info.Mode()&0o100 != 0
	if !isCurrent {
		if err := writeFile(path, next, scriptMode, -1, -1); err != nil {
			return false, err
		}
	}
	if isUnedited(pending) {
		return !isCurrent, os.Remove(pending)
	}
	return !isCurrent, nil
}

// cksum returns what the command of that name prints, which is the only checksum that POSIX gives a script: a CRC-32
// of the data and its length, most significant bit first, and then the length.
func cksum(data []byte) string {
	const polynomial = 0x04c11db7
	var crc uint32
	add := func(b byte) {
		crc ^= uint32(b) << 24
		for range 8 {
			carry := crc >> 31
			crc = crc<<1 ^ carry*polynomial
		}
	}
	for _, b := range data {
		add(b)
	}
	for n := len(data); n > 0; n >>= 8 {
		add(byte(n))
	}
	return fmt.Sprintf("%d %d", ^crc, len(data))
}
