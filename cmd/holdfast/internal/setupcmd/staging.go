package setupcmd

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
)

// checkOutcome checks the configuration that a node would have after an update, including the edits on its host, and
// prints the warnings. It changes no installed file.
func checkOutcome(ctx context.Context, env *cli.Env, b bundle, files map[string][]byte, owner string) error {
	if err := makeDir(b.dir, b.dirMode); err != nil {
		return err
	}
	staging, err := os.MkdirTemp(b.dir, ".staging") // keeps the key on its file system; a container may have no /tmp
	if err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	staged, err := b.stage(staging, files)
	if err != nil {
		return err
	}

	config := filepath.Join(b.dir, configFile)
	warnings, problem := servecmd.CheckFile(ctx, config, owner, staged)
	// Delete the key's copy before any output: if ssh is gone, SIGPIPE ends the process without the deferred call.
	if err := os.RemoveAll(staging); err != nil {
		return err
	}
	for _, w := range warnings {
		env.Warnf("warning: %s", w)
	}
	if problem == nil {
		return nil
	}
	// If the installed configuration is broken too, a refusal saves nothing. It would keep a revocation from the
	// running node, and withhold the new versions with which the operator resolves a conflict.
	if _, err := servecmd.CheckFile(ctx, config, owner, nil); err != nil && !missing(config) {
		return nil
	}
	return exit.Configf("nothing was installed, because the node could not start: %s; correct that on this host or in %s",
		strings.ReplaceAll(problem.Error(), staging, b.dir), planFile)
}

// stage updates a copy of the bundle in dir. It returns the path of each file's copy, by the file's own path.
func (b bundle) stage(dir string, files map[string][]byte) (map[string]string, error) {
	staged := map[string]string{}
	names := []string{sumsFile, basesFile}
	for name := range files {
		staged[filepath.Join(b.dir, name)] = filepath.Join(dir, name)
		names = append(names, name, name+pendingSuffix)
	}
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(b.dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			return nil, err
		}
	}

	b.dir = dir
	_, _, err := b.update(cli.New(nil, nil, io.Discard, io.Discard), files)
	return staged, err
}
