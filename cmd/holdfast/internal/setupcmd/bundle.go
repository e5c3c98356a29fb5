package setupcmd

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/atomicfile"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/plural"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

const pendingSuffix = ".setup-new"

// mergeable are the files that consist of independent settings.
var mergeable = []string{configFile, envFile}

// bundle is the directory of one node or client. It replaces a file only if that is still the version last offered.
// Into an edited file it merges the changed settings. If it cannot, the new version waits beside it for the operator.
type bundle struct {
	dir                  string
	installedIn          string // dir on a host; empty in the directory of setup
	uid, gid             int    // -1 = the process's
	dirMode, privateMode fs.FileMode
	example              []byte // content that is no edit either
}

func checksum(text []byte) string { return fmt.Sprintf("%x", sha256.Sum256(text)) }

// update offers the files and reports on them. It returns the names of those that it wrote, and whether any waits
// to be merged.
func (b bundle) update(env *cli.Env, files map[string][]byte) (changed []string, pending bool, err error) {
	if err := makeDir(b.dir, b.dirMode); err != nil {
		return nil, false, err
	}
	if err := b.checkReadable(files); err != nil {
		return nil, false, err
	}
	record := b.loadOffers(files)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		wrote, err := b.offer(env, record, name, files[name])
		if err != nil {
			return nil, false, err
		}
		if wrote {
			changed = append(changed, name)
		}
		record.sums[name] = checksum(files[name])
		if b.isPending(name) {
			pending = true
		} else if slices.Contains(mergeable, name) {
			record.bases[name] = string(files[name])
		}
	}
	err = b.saveOffers(record)
	if err == nil && len(changed) > 0 {
		err = cli.WriteLines(env.Out, []string{fmt.Sprintf("wrote %s: %s", b.dir, strings.Join(changed, ", "))})
	}
	return changed, pending, err
}

// checkReadable fails if the current version of any of the files exists but cannot be read. An update that stopped at
// that file could leave a new certificate beside the old key.
func (b bundle) checkReadable(files map[string][]byte) error {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if _, err := readOptional(filepath.Join(b.dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// readOptional returns the text of a file, or nil if the file is missing. Unusable content is an error of configuration.
func readOptional(path string) ([]byte, error) {
	text, err := textfile.Read(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err == nil, errors.As(err, new(*fs.PathError)):
		return text, err
	default:
		return nil, exit.Configf("%v", err)
	}
}

func (b bundle) isPending(name string) bool {
	return !missing(filepath.Join(b.dir, name+pendingSuffix))
}

// offer updates one file or leaves the new version beside it, and reports whether the file has changed.
func (b bundle) offer(env *cli.Env, record offers, name string, next []byte) (wrote bool, err error) {
	path := filepath.Join(b.dir, name)
	current, err := textfile.Read(path)
	exists := !errors.Is(err, fs.ErrNotExist)
	if exists && err != nil {
		return false, err
	}
	// The certificate is offered first. If the old one stays, it needs its own key.
	keepsOldKey := name == keyFile && exists && b.isPending(certFile)
	if keepsOldKey && !bytes.Equal(current, next) {
		env.Warnf("warning: kept %s for your certificate; if you take the new one, move %s over it too", path, name+pendingSuffix)
		return false, b.write(name, pendingSuffix, next, false)
	}
	isExample := b.example != nil && bytes.Equal(current, b.example)
	isEdited := exists && !isExample && !bytes.Equal(current, next) && checksum(current) != record.sums[name]
	if isEdited {
		if checksum(next) == record.sums[name] && !b.isPending(name) {
			noteEdits(env, path, current, next)
			return false, nil
		}
		merged, err := mergeFile(name, record.bases[name], current, next)
		if err != nil {
			env.Warnf("warning: kept your %s, and saved the new version as %s: %v", path, name+pendingSuffix, err)
			return false, b.write(name, pendingSuffix, next, false)
		}
		noteEdits(env, path, merged, next)
		next = merged
	}
	same := exists && bytes.Equal(current, next)
	if err := b.write(name, "", next, same); err != nil {
		return false, err
	}
	return !same, os.RemoveAll(path + pendingSuffix)
}

var errManualMerge = errors.New("they cannot be merged automatically; move it over yours, or merge and delete it")

func mergeFile(name, base string, edited, next []byte) ([]byte, error) {
	if base == "" {
		return nil, errManualMerge
	}
	merged, err := merge(base, string(edited), string(next))
	if err != nil {
		return nil, err
	}
	if name == configFile {
		// merge understands only one setting per unindented line.
		entries, err := parseEntries(merged)
		if err != nil {
			return nil, errManualMerge
		}
		own := parseAssignments(merged).byName()
		for _, e := range entries {
			if _, found := own[settings.Fold(e.Key)]; !found {
				return nil, errManualMerge
			}
		}
	}
	return []byte(merged), nil
}

// listNames joins names from an edited file, which may be many or long.
func listNames(names []string) string { return escape.Shorten(plural.First(names, 20, ", "), 1000) }

// noteEdits tells the operator that a file differs from the offered version.
func noteEdits(env *cli.Env, path string, edited, offered []byte) {
	switch filepath.Base(path) {
	case configFile:
		names := differences(parseAssignments(string(edited)), parseAssignments(string(offered)))
		if len(names) > 0 {
			env.Warnf("kept your edits of %s; set %s in %s too, or a new node will differ", path, listNames(names), planFile)
		}
	case envFile:
		env.Warnf("kept your edits of %s", path)
		if names := unexported(string(edited)); len(names) > 0 {
			env.Warnf(`warning: a shell that loads %s does not export %s; add each name after "FOR_SHELLS= export"`,
				path, listNames(names))
		}
	case accessFile, caFile:
		env.Warnf("warning: kept your edits of %s; credentials that it accepts stay valid, even if you have revoked "+
			"or replaced them. To discard the edits, move the file aside and run the command again", path)
	default:
		env.Warnf("kept your edits of %s", path)
	}
}

// write sets a file's owner and mode, and its content unless that is current.
func (b bundle) write(name, suffix string, text []byte, current bool) error {
	path := filepath.Join(b.dir, name+suffix)
	mode := b.privateMode
	if slices.Contains([]string{configFile, envFile, caFile, certFile}, name) {
		mode = 0o644
	}
	if current {
		return cmp.Or(os.Chown(path, b.uid, b.gid), os.Chmod(path, mode))
	}
	return writeFile(path, text, mode, b.uid, b.gid)
}

// makeDir is os.MkdirAll without the umask, which may hide the directories from the service.
func makeDir(dir string, mode fs.FileMode) error {
	if !missing(dir) {
		return nil
	}
	return cmp.Or(makeDir(filepath.Dir(dir), mode), os.Mkdir(dir, mode), os.Chmod(dir, mode))
}

// writeFile replaces a file atomically, because a running node may be reading it. A symbolic link stays one.
func writeFile(path string, text []byte, mode fs.FileMode, uid, gid int) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	return atomicfile.Write(path, text, mode, uid, gid)
}
