//go:build integration && nightly && linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	configFile      = "/etc/holdfast/holdfast.yaml"
	needrestartFile = "/etc/needrestart/conf.d/holdfast.conf"
	absent          = "(absent)"
)

var etcFiles = []string{configFile, needrestartFile}

// conffileReleases are the releases whose packages declared etcFiles as conffiles.
var conffileReleases = map[string]string{"0.1": "374427d", "0.2": "a36f0d0"}

// releasedPackage rebuilds such a package with the release's own configuration, unit and maintainer scripts.
// dpkg does not look into the binary, so an empty file stands in for it.
func releasedPackage(t *testing.T, commit string) string {
	dir := t.TempDir()
	must(t, dir, "sh", "-ec", `
		git -C "$0" archive "$1" deploy/debian deploy/systemd | tar -x
		install -D -m 755 -t p/DEBIAN deploy/debian/postinst deploy/debian/prerm deploy/debian/postrm
		install -D -m 755 /dev/null p/usr/bin/holdfast
		install -D -m 644 deploy/systemd/holdfast.service p/lib/systemd/system/holdfast.service
		install -D -m 644 deploy/systemd/sysusers.conf p/usr/lib/sysusers.d/holdfast.conf
		install -D -m 644 deploy/systemd/holdfast.yaml "p$2"
		install -D -m 644 deploy/debian/needrestart.conf "p$3"
		printf '%s\n' "$2" "$3" > p/DEBIAN/conffiles
		printf '%s\n' 'Package: holdfast' 'Architecture: all' 'Maintainer: test' 'Description: test' \
			"Version: 0~$(git -C "$0" log -1 --format=%ct "$1").$1" > p/DEBIAN/control
		dpkg-deb --root-owner-group --build p holdfast.deb`, checkout, commit, configFile, needrestartFile)
	return filepath.Join(dir, "holdfast.deb")
}

// baseSystem returns a directory with dpkg, the programs that it and the maintainer scripts run, and their libraries.
// It has none of this machine's dpkg settings, which may answer conffile prompts. Its systemctl only records calls.
func baseSystem(t *testing.T) string {
	programs := []string{"dpkg", "dpkg-deb", "dpkg-query", "dpkg-split", "sh", "rm", "tar", "diff", "install", "systemd-sysusers"}
	need(t, programs...)
	if os.Geteuid() != 0 {
		t.Skip("chroot needs root")
	}
	dir := t.TempDir()
	must(t, dir, "sh", append([]string{"-ec", `
		mkdir -p usr/bin usr/lib usr/lib64 dev etc tmp run/systemd/system var/lib/dpkg
		ln -s usr/bin usr/lib usr/lib64 .
		for program; do cp "$(command -v "$program")" usr/bin/; done
		for library in $(ldd usr/bin/* | grep -o '/[^ ]*\.so[^ ]*' | sort -u); do install -D "$library" ".$library"; done
		ln -s sh usr/bin/ldconfig # dpkg only checks that these two exist
		ln -s sh usr/bin/start-stop-daemon
		printf '#!/bin/sh\necho "$*" >> /systemctl.log\n' > usr/bin/systemctl
		chmod +x usr/bin/systemctl`, "sh"}, programs...)...)
	return dir
}

// machine is a root file system of the test's own, in which commands run under chroot.
type machine struct {
	*testing.T
	root string
}

func newMachine(t *testing.T, base string) machine {
	m := machine{t, filepath.Join(t.TempDir(), "root")}
	must(t, ".", "cp", "-al", base, m.root)
	return m
}

// try runs a program without input, so a prompt makes it fail.
func (m machine) try(program string, args ...string) (string, error) {
	cmd := exec.CommandContext(m.Context(), "/usr/bin/"+program, args...)
	cmd.SysProcAttr, cmd.Dir, cmd.Env = &syscall.SysProcAttr{Chroot: m.root}, "/", []string{"PATH=/usr/bin"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (m machine) run(program string, args ...string) string {
	m.Helper()
	out, err := m.try(program, args...)
	if err != nil {
		m.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return out
}

// stage copies a package to the machine, and returns dpkg's arguments for installing it.
func (m machine) stage(deb string) []string {
	must(m.T, ".", "cp", deb, m.root+"/tmp/holdfast.deb")
	return []string{"--force-unsafe-io", "--install", "/tmp/holdfast.deb"}
}

// install returns dpkg's output.
func (m machine) install(deb string) string {
	m.Helper()
	out := m.run("dpkg", m.stage(deb)...)
	if strings.Contains(out, "warning") {
		m.Errorf("dpkg warns:\n%s", out)
	}
	match(m.T, m.run("dpkg-query", "--show", "--showformat=${Status}", "holdfast"), "^install ok installed$")
	return out
}

// state describes a file's mode, owner and contents.
func (m machine) state(name string) string {
	info, err := os.Lstat(m.root + name)
	if err != nil {
		return absent
	}
	return fmt.Sprintf("%v %d\n%s", info.Mode(), info.Sys().(*syscall.Stat_t).Uid, read(m.T, m.root+name))
}

// keeps checks that an action leaves etcFiles as they are.
func (m machine) keeps(action string, do func()) {
	m.Helper()
	before := []string{m.state(configFile), m.state(needrestartFile)}
	do()
	if after := []string{m.state(configFile), m.state(needrestartFile)}; !slices.Equal(before, after) {
		m.Errorf("%s changed %v from\n%q\nto\n%q", action, etcFiles, before, after)
	}
}

func (m machine) edit() {
	must(m.T, m.root, "sh", "-ec", `for f; do echo '# edited' >> ".$f"; chmod 640 ".$f"; chown 123 ".$f"; done`, "sh", configFile, needrestartFile)
}

func (m machine) purge() {
	m.Helper()
	m.run("dpkg", "--purge", "holdfast")
	if left := must(m.T, m.root, "find", "etc", "usr", "-path", "*holdfast*"); left != "" {
		m.Errorf("purge left:\n%s", left)
	}
}

func TestUpgradeIsUnattended(t *testing.T) {
	t.Parallel()
	// Unpacking the real binary and the manual takes most of the time, so only one case per release has them.
	base, current, full := baseSystem(t), filepath.Join(t.TempDir(), "holdfast.deb"), debianPackage(t)
	source := &tree{dir: checkout, time: time.Unix(0, 0)}
	if err := source.writeDeb(current, "0.0.0~1", runtime.GOARCH, archive{programFile: {}}); err != nil {
		t.Fatal(err)
	}
	packages := map[string]string{"current": current}
	for name, commit := range conffileReleases {
		packages[name] = releasedPackage(t, commit)
	}
	for from, old := range packages {
		for name, prepare := range map[string]func(machine){
			"edited":             machine.edit,
			"unedited":           func(machine) {},
			"deleted":            func(m machine) { m.run("rm", etcFiles...) },
			"edited and removed": func(m machine) { m.edit(); m.run("dpkg", "--remove", "holdfast") },
		} {
			t.Run(from+"/"+name, func(t *testing.T) {
				m := newMachine(t, base)
				m.install(old)
				prepare(m)
				m.run("rm", "/systemctl.log")
				next := current
				if name == "edited" {
					next = full
				}
				m.keeps("the upgrade", func() { m.install(next) })
				match(t, read(t, m.root+"/systemctl.log"), `^(daemon-reload\n|--quiet is-active holdfast\n)+$`) // no restart
				m.purge()
			})
		}
	}
	t.Run("stopped at the prompt of 0.2", func(t *testing.T) {
		m := newMachine(t, base)
		m.install(packages["0.1"])
		m.edit()
		out, _ := m.try("dpkg", m.stage(packages["0.2"])...)
		match(t, out, "conffile prompt")
		m.keeps("the upgrade", func() { m.install(current) })
		m.purge()
	})
	t.Run("downgrade and upgrade again", func(t *testing.T) {
		m := newMachine(t, base)
		m.install(current)
		m.edit()
		m.keeps("the downgrade", func() { m.run("dpkg", append([]string{"--force-confold"}, m.stage(packages["0.2"])...)...) })
		m.keeps("the upgrade", func() { m.install(current) })
		m.purge()
	})
}

// The manual shows what the installation and "holdfast version" print, apart from versions, IDs and the platform.
func TestInstallSamples(t *testing.T) {
	t.Parallel()
	m := newMachine(t, baseSystem(t))
	varying := regexp.MustCompile(`\d[\w.~+-]*\b|linux/\w+`)
	out := varying.ReplaceAllString(m.install(debianPackage(t))+m.run("holdfast", "version"), "_")

	_, section, _ := strings.Cut(read(t, filepath.Join(checkout, "docs/install.md")), "\n## Get the program\n")
	section, _, _ = strings.Cut(section, "\n## ")
	samples := regexp.MustCompile("```text\n([^`]*)").FindAllStringSubmatch(section, -1)
	if len(samples) != 2 {
		t.Fatalf("got %d samples, want one of each command", len(samples))
	}
	for _, sample := range samples {
		shown := regexp.MustCompile(`(?m)^\.\.\.\n`).ReplaceAllString(sample[1], "")
		match(t, out, regexp.QuoteMeta(varying.ReplaceAllString(shown, "_")))
	}
}

func TestInstallRemoveAndPurge(t *testing.T) {
	t.Parallel()
	m, deb := newMachine(t, baseSystem(t)), debianPackage(t)
	fresh := func() {
		t.Helper()
		m.install(deb)
		for name, source := range map[string]string{configFile: "../systemd/holdfast.yaml", needrestartFile: "../debian/needrestart.conf"} {
			if got := m.state(name); got != "-rw-r--r-- 0\n"+read(t, source) {
				t.Errorf("%s is not a copy of %s:\n%s", name, source, got)
			}
		}
	}
	fresh()
	if out := m.run("dpkg", "--verify", "holdfast"); out != "" {
		t.Errorf("dpkg --verify:\n%s", out)
	}
	m.run("holdfast", "version")
	match(t, read(t, m.root+"/lib/systemd/system/holdfast.service"), `(?m)^User=holdfast$`)
	match(t, read(t, m.root+"/etc/passwd"), `(?m)^holdfast:`)

	m.edit()
	m.run("install", "-D", "/etc/passwd", "/var/lib/holdfast/vote")
	m.keeps("removal", func() { m.run("dpkg", "--remove", "holdfast") })
	match(t, read(t, m.root+"/systemctl.log"), "disable --now holdfast\n")
	m.keeps("reinstallation", func() { m.install(deb) })
	m.purge()
	if m.state("/var/lib/holdfast/vote") == absent {
		t.Error("purge deleted the node's data")
	}
	fresh()

	// Configuration management may write the files before it installs the package.
	m.purge()
	for _, name := range etcFiles {
		m.run("install", "-D", "-m", "600", "/etc/passwd", name)
	}
	m.keeps("the first installation", func() { m.install(deb) })
	m.run("install", "/etc/passwd", "/etc/holdfast/key.pem")
	m.run("dpkg", "--purge", "holdfast")
	if m.state("/etc/holdfast/key.pem") == absent {
		t.Error("purge deleted a file that the package did not create")
	}
}
