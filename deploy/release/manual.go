package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing/fstest"
)

const repository = "https://github.com/holdfast-lock/holdfast"

// manualPaths lists the manual and the files that it tells users to apply or copy.
var manualPaths = []string{
	"README.md", "docs", "wire/PROTOCOL.md", "cluster/httpapi/openapi.json",
	"client/python/README.md", "client/typescript/README.md", "client/java/README.md", "client/conformance/README.md",
	"client/gocronlock/README.md", "client/shards/README.md", "client/python/adapters/tooz/README.md",
	"client/java/adapters/README.md", "client/README.md", "client/python/frameworks.md", "deploy/bench/results.md",
	"client/reference.md", "client/python/reference.md", "client/typescript/reference.md", "client/java/reference.md",
	"deploy/compose", "deploy/haproxy", "deploy/helm/holdfast", "deploy/kubernetes", "deploy/monitoring", "deploy/systemd",
}

// manual returns the files in manualPaths, without tests. Links to any other file lead to the repository.
func (t *tree) manual(ctx context.Context) (archive, error) {
	paths := manualPaths
	if t.isCheckout() { // Leave out untracked files, such as the keys of a trial cluster.
		tracked, err := run(ctx, t.dir, nil, "git", append([]string{"ls-files", "-z", "--"}, manualPaths...)...)
		if err != nil {
			return nil, err
		}
		paths = strings.Split(strings.TrimSuffix(tracked, "\x00"), "\x00")
	}
	a := archive{}
	for _, name := range paths {
		file := filepath.Join(t.dir, name)
		if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) { // deleted, but not committed
			continue
		}
		if err := a.add(name, file); err != nil {
			return nil, err
		}
	}
	for name, m := range a {
		switch {
		case strings.HasSuffix(name, ".go") || strings.Contains(name, "/testdata/"):
			delete(a, name)
		case strings.HasSuffix(name, ".md"):
			a[name] = member{data: t.linkToSource(name, m.data)}
		}
	}
	return a, nil
}

// writeManual writes the manual's files to dir, and overwrites none.
func (t *tree) writeManual(ctx context.Context, dir string) error {
	manual, err := t.manual(ctx)
	if err != nil {
		return err
	}

	files := fstest.MapFS{}
	for name, m := range manual {
		files[name] = &fstest.MapFile{Data: m.data}
	}
	return os.CopyFS(dir, files)
}

// linkTarget matches an inline link's target up to its fragment.
var linkTarget = regexp.MustCompile(`\]\([^)#:\s]+`)

// linkToSource rewrites a page's links to files that are not part of the manual, and to directories, which a site cannot show.
func (t *tree) linkToSource(page string, text []byte) []byte {
	revision := t.commit
	if revision == "" {
		revision = "HEAD"
	}
	return linkTarget.ReplaceAllFunc(text, func(link []byte) []byte {
		target := path.Join(path.Dir(page), string(link[len("]("):]))
		shipped := !strings.HasSuffix(target, ".go") &&
			slices.ContainsFunc(manualPaths, func(p string) bool { return strings.HasPrefix(target+"/", p+"/") })
		info, err := os.Stat(filepath.Join(t.dir, target))
		if err != nil || (shipped && !info.IsDir()) { // Code such as f[i](x) only looks like a link.
			return link
		}
		view := "/blob/"
		if info.IsDir() {
			view = "/tree/"
		}
		return []byte("](" + repository + view + revision + "/" + target)
	})
}
