package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Each false match would keep a new cluster from forming.
func TestNested(t *testing.T) {
	dir := t.TempDir()
	elsewhere := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	var err error
	for _, file := range []string{
		"rebuilt/node.json", "recovered.123456/node.json",
		"node.json", "wal/wal-meta.db", "lost+found/#12", "backups/locks.tar", "backups/monday/node.json", "first/second/third/node.json",
		"first/aside.old/node.json",
		"aside.old/node.json", "aside.Xy12/rebuilt/node.json", "unreadable/file",
	} {
		err = errors.Join(err, os.MkdirAll(filepath.Dir(at(file)), 0o700), os.WriteFile(at(file), nil, 0o600))
	}
	err = errors.Join(err, os.WriteFile(filepath.Join(elsewhere, Identity), nil, 0o600), os.Symlink(elsewhere, at("volume")),
		os.Symlink(".", at("current")), os.Symlink("gone", at("dangling")), os.Symlink("loop", at("loop")), os.Chmod(at("unreadable"), 0))
	if err != nil {
		t.Fatal(err)
	}
	defer os.Chmod(at("unreadable"), 0o700) // so that it can be removed

	want := []string{at("first/second/third"), at("rebuilt"), at("recovered.123456"), at("volume")}
	if got := Nested(dir); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := Nested(at("gone")); got != nil {
		t.Errorf("a missing directory has %q", got)
	}
}
