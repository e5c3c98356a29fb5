package main

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/buildinfo"
)

const debDocs = "usr/share/doc/holdfast/"

// debPaths says where the package installs the files of a distribution. All others go to debDocs.
var debPaths = map[string]string{
	programFile:    "usr/bin/holdfast",
	bashCompletion: "usr/share/bash-completion/completions/holdfast",
	zshCompletion:  "usr/share/zsh/vendor-completions/_holdfast",
	fishCompletion: "usr/share/fish/vendor_completions.d/holdfast.fish",
}

// debSources lists the package's files that come from the source tree.
var debSources = map[string]string{
	"lib/systemd/system/holdfast.service":               "deploy/systemd/holdfast.service",
	"lib/systemd/system/holdfast-redis-gateway.service": "deploy/systemd/holdfast-redis-gateway.service",
	"usr/lib/sysusers.d/holdfast.conf":                  "deploy/systemd/sysusers.conf",
	"usr/share/holdfast/holdfast.yaml":                  "deploy/systemd/holdfast.yaml",
	"usr/share/holdfast/needrestart.conf":               "deploy/debian/needrestart.conf",
}

// deb builds the Debian package of a working tree.
func (t *tree) deb(ctx context.Context, arch, file string) error {
	files, err := t.distribution(ctx, "linux/"+arch)
	if err != nil {
		return err
	}
	version := describedAsDebian(buildinfo.Version, t.version, t.time)
	if err := t.writeDeb(file, version, arch, files); err != nil {
		return err
	}
	fmt.Println("wrote version", version, "to", file)
	return nil
}

// writeDeb writes a distribution as a Debian package. That is an ar archive of two tar files, which deb(5)
// specifies; writing it here needs no dpkg, so it works on any system.
func (t *tree) writeDeb(file, version, goarch string, distribution archive) error {
	data, err := t.debData(distribution)
	if err != nil {
		return err
	}
	control, err := t.debControl(version, goarch, data)
	if err != nil {
		return err
	}
	deb := appendAr([]byte("!<arch>\n"), "debian-binary", []byte("2.0\n"), t.time)
	for i, name := range []string{"control.tar.gz", "data.tar.gz"} {
		part, err := withDirectories([]archive{control, data}[i]).tarGz(t.time)
		if err != nil {
			return err
		}
		deb = appendAr(deb, name, part, t.time)
	}
	return os.WriteFile(file, deb, 0o644)
}

// debData returns the files that the package installs.
func (t *tree) debData(distribution archive) (data archive, err error) {
	data = archive{
		// The directories of the files that postinst creates. dpkg removes them on purge if they are empty.
		"etc/holdfast/": {}, "etc/needrestart/conf.d/": {},
		// Minimal systems install nothing else of a package's documentation.
		debDocs + "copyright": distribution[noticesFile],
	}
	for name, m := range distribution {
		switch {
		case name == manFile:
			data["usr/share/man/man1/holdfast.1.gz"] = member{data: compress(m.data)}
		case debPaths[name] != "":
			data[debPaths[name]] = m
		default:
			data[debDocs+name] = m
		}
		// Prometheus configurations load the alert rules from this path.
		if rest, ok := strings.CutPrefix(name, "deploy/monitoring/"); ok {
			data[debDocs+"monitoring/"+rest] = m
		}
	}
	for name, source := range debSources {
		err = errors.Join(err, data.add(name, filepath.Join(t.dir, source)))
	}
	return data, err
}

// debControl returns the package's metadata and maintainer scripts.
func (t *tree) debControl(version, goarch string, data archive) (archive, error) {
	control := archive{}
	for _, name := range []string{"control", "postinst", "prerm", "postrm"} {
		text, err := os.ReadFile(filepath.Join(t.dir, "deploy/debian", name))
		if err != nil {
			return nil, err
		}
		control[name] = member{text, name != "control"}
	}
	var sums []byte
	kibibytes := 0
	for _, name := range data.names() {
		if !strings.HasSuffix(name, "/") {
			sums = fmt.Appendf(sums, "%x  %s\n", md5.Sum(data[name].data), name)
			kibibytes += (len(data[name].data) + 1023) / 1024
		}
	}
	control["md5sums"] = member{data: sums}
	arch := goarch
	if renamed, ok := map[string]string{"386": "i386", "arm": "armhf", "ppc64le": "ppc64el"}[goarch]; ok {
		arch = renamed
	}
	control["control"] = member{data: fmt.Appendf(control["control"].data,
		"Version: %s\nArchitecture: %s\nInstalled-Size: %d\n", version, arch, kibibytes)}
	return control, nil
}

// withDirectories returns the members as dpkg expects them: below "./", and with an entry for each directory.
func withDirectories(a archive) archive {
	all := maps.Clone(a)
	for name := range a {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			all[dir+"/"] = member{}
		}
	}
	rooted := archive{"./": {}}
	rooted.include("./", all)
	return rooted
}

// appendAr appends a member to an ar archive. Members start at even offsets.
func appendAr(ar []byte, name string, data []byte, mtime time.Time) []byte {
	ar = fmt.Appendf(ar, "%-16s%-12d%-6d%-6d%-8s%-10d`\n", name, mtime.Unix(), 0, 0, "100644", len(data))
	if ar = append(ar, data...); len(data)%2 == 1 {
		ar = append(ar, '\n')
	}
	return ar
}
