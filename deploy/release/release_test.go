//go:build integration && nightly

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/buildinfo"
)

func commitAll(t *testing.T, dir string) {
	t.Helper()
	must(t, dir, "sh", "-c", "git init -q && git add . && git -c user.name=test -c user.email=test@localhost commit -qm test")
}

// copyCheckout commits the working tree to a new repository, so that uncommitted changes are tested too.
func copyCheckout(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	must(t, checkout, "sh", "-c", `git ls-files -z -co --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$0"`, dir)
	commitAll(t, dir)
	return dir
}

// needTools returns the Python interpreter. It skips the test if a tool is missing.
func needTools(t *testing.T) string {
	t.Helper()
	need(t, "dpkg-deb")
	python := cmp.Or(os.Getenv("PYTHON"), "python3")
	if err := checkTools(t.Context(), python); err != nil {
		t.Skip(err)
	}
	return python
}

// Two clones at different paths build identical artifacts, at different times and with different umasks
// and time zones. Cross-compiling is slow, so this builds for the host only.
func TestReleaseIsReproducible(t *testing.T) {
	t.Parallel()
	python := needTools(t)
	first := copyCheckout(t)
	second := filepath.Join(t.TempDir(), "another clone")
	must(t, first, "sh", "-c", `umask 077 && git clone -q . "$0"`, second)

	var sums []string
	for dir, setup := range map[string]string{first: "umask 002; TZ=UTC", second: "umask 077; TZ=JST-9 SOURCE_DATE_EPOCH=1 HOLDFAST_ENDPOINTS=127.0.0.1:1"} {
		must(t, dir, "sh", "-c", setup+` make release PLATFORMS="$0" PYTHON="$1"`, "linux/"+runtime.GOARCH, python)
		match(t, must(t, dir, "git", "status", "--porcelain", "--ignored"), `^!! bin/$`)
		must(t, dir+"/bin/release", "sha256sum", "--check", "--strict", "SHA256SUMS")
		sums = append(sums, must(t, dir+"/bin/release", "cat", "SHA256SUMS"))
	}
	if sums[0] != sums[1] {
		t.Errorf("want the same artifacts, got:\n%s\n\nand:\n%s", sums[0], sums[1])
	}
	v, err := versionOf(t.Context(), second, buildinfo.Version)
	if err != nil {
		t.Fatal(err)
	}
	checkFileNames(t, second+"/bin/release", v)
	checkArtifacts(t, second+"/bin/release", v, python)
}

// checkFileNames requires dir to have exactly the files that the manual lists.
func checkFileNames(t *testing.T, dir string, v version) {
	_, section, _ := strings.Cut(read(t, filepath.Join(checkout, "docs/reference/install.md")), "\n## Release files\n")
	section, _, _ = strings.Cut(section, "\n#")

	var want []string
	for _, row := range regexp.MustCompile("(?m)^\\| `.*?\\|").FindAllString(section, -1) {
		for _, name := range regexp.MustCompile("[^`|, ]+").FindAllString(row, -1) {
			version := v.semver
			if regexp.MustCompile(`^holdfast_[a-z]`).MatchString(name) {
				version = v.python
			}
			want = append(want, strings.NewReplacer("1.2.3", version, "OS_", "linux_", "ARCH", runtime.GOARCH).Replace(name))
		}
	}
	got := strings.Fields(must(t, dir, "ls"))
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the release has\n%q\nbut the manual lists\n%q", got, want)
	}
}

// checkArtifacts unpacks each artifact in dir, and checks its version and that its code runs.
func checkArtifacts(t *testing.T, dir string, v version, python string) {
	expect := func(script, want string) {
		t.Helper()
		match(t, must(t, dir, "sh", "-ec", script, python), regexp.QuoteMeta(want))
	}
	name := "holdfast_" + v.semver + "_linux_" + runtime.GOARCH
	expect("tar -xf "+name+".tar.gz; "+name+"/holdfast version", "holdfast "+v.tag()+",")
	expect(name+"/holdfast version --output json", v.commit)
	expect("cd "+name+"; echo man/* completions/_* completions/*.*", "man/holdfast.1 completions/_holdfast completions/holdfast.bash completions/holdfast.fish")
	unpacked := filepath.Join(dir, name)
	checkLinks(t, os.DirFS(unpacked))
	checkNotices(t, read(t, filepath.Join(unpacked, noticesFile)), filepath.Join(unpacked, "holdfast"))
	expect("dpkg-deb -x *.deb deb; cmp deb/usr/bin/holdfast "+name+"/holdfast; dpkg-deb -f *.deb Version", v.debian())
	expect("tar -xf holdfast-chart-"+v.semver+".tgz; cat holdfast/Chart.yaml", "\nversion: \""+v.semver+`"`)
	expect("cat holdfast/Chart.yaml", "\nappVersion: \""+v.tag()+`"`)
	expect("tar -xOf holdfast_client-"+v.python+".tar.gz --wildcards '*/PKG-INFO'", "\nName: holdfast-client\nVersion: "+v.python+"\n")
	expect(`PYTHONPATH=$(echo holdfast_client*.whl) "$0" -c 'import importlib.metadata as m; from holdfast import Client; print(m.version("holdfast-client"))'`, v.python)
	expect(`"$0" -m zipfile -e holdfast_tooz-`+v.python+`-*.whl tooz; cat tooz/*/entry_points.txt`, "holdfast_tooz:")
	expect("cat tooz/holdfast_tooz.py", "class HoldfastDriver")
	checkNPMInstall(t, dir, v)
	checkMavenInstall(t, dir, v)
	checkJar(t, dir, v, filepath.Join(unpacked, "holdfast"))
}

// checkNPMInstall installs the TypeScript client from its file and from the unpacked folder, with no registry, an empty
// cache and no approval of scripts.
func checkNPMInstall(t *testing.T, dir string, v version) {
	t.Helper()
	const script = `
		export npm_config_cache="$PWD/cache" npm_config_strict_allow_scripts=true
		echo {} >package.json
		tar -xf "$0"
		npm install --offline --no-audit --no-update-notifier "$1" >&2
		node -p 'const { version, scripts, devDependencies } = require("holdfast/package.json");
			[require("holdfast").Client.name, version, ...Object.keys({ ...scripts, ...devDependencies })].join(" ")'`
	file := filepath.Join(dir, "holdfast-"+v.semver+".tgz")
	for _, source := range []string{file, "./package"} {
		match(t, must(t, t.TempDir(), "sh", "-ec", script, file, source), "(?m)^Client "+regexp.QuoteMeta(v.semver)+"$")
	}
}

// checkMavenInstall installs the adapters in both of the manual's ways: from their jars, and from their source.
func checkMavenInstall(t *testing.T, dir string, v version) {
	t.Helper()
	repository := mavenRepository(t)
	mvn := func(dir string, args ...string) {
		t.Helper()
		const shortRun = "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC" // optimizing would take most of the CPU time
		must(t, dir, "env", append([]string{shortRun, "mvn", "--batch-mode", "--quiet", "-Dmaven.repo.local=" + repository}, args...)...)
	}
	for _, p := range mavenProjects {
		name := p.name + "-" + v.semver
		file := name + ".jar"
		if p.jars == nil {
			file = name + ".pom"
		}
		mvn(dir, "install:install-file", "-Dfile="+file, "-DpomFile="+name+".pom")
	}

	// The application names only the adapters, so the client must come from their POMs.
	application := t.TempDir()
	must(t, application, "sh", "-ec", `mkdir -p src/main/java; echo "$0" >pom.xml; echo "$1" >src/main/java/Application.java`,
		fmt.Sprintf(applicationPOM, v.semver), applicationSource)
	mvn(application, "compile")

	installed := filepath.Join(repository, "io/github/holdfast-lock")
	must(t, installed, "rm", "-r", "holdfast-adapters", "holdfast-shedlock", "holdfast-spring-integration")
	adapters := "holdfast-java-adapters-" + v.semver
	must(t, dir, "tar", "-xf", adapters+".tar.gz")
	mvn(filepath.Join(dir, adapters), "install")
	for _, name := range []string{"holdfast-shedlock", "holdfast-spring-integration"} {
		match(t, must(t, installed, "jar", "-tf", name+"/"+v.semver+"/"+name+"-"+v.semver+".jar"), `/HoldfastLock\w+\.class`)
	}
}

const (
	applicationPOM = `<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>test</groupId><artifactId>application</artifactId><version>1</version>
  <properties><maven.compiler.source>25</maven.compiler.source><maven.compiler.target>25</maven.compiler.target></properties>
  <dependencies>
    <dependency><groupId>io.github.holdfast-lock</groupId><artifactId>holdfast-shedlock</artifactId><version>%[1]s</version></dependency>
    <dependency><groupId>io.github.holdfast-lock</groupId><artifactId>holdfast-spring-integration</artifactId><version>%[1]s</version></dependency>
  </dependencies>
</project>`
	applicationSource = `class Application {
  io.github.holdfastlock.HoldfastClient client;
  io.github.holdfastlock.shedlock.HoldfastLockProvider provider;
  io.github.holdfastlock.spring.HoldfastLockRegistry registry;
}`
)

// mavenRepository returns a temporary local repository. It shares the user's downloads, except under io, where the
// test installs holdfast.
func mavenRepository(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	must(t, dir, "sh", "-ec", `for group in ~/.m2/repository/*/; do [ ! -d "$group" ] || ln -s "$group" .; done; rm -f io`)
	return dir
}

// checkJar runs the first example of the Java client's README outside the checkout, with the released jar and server.
func checkJar(t *testing.T, dir string, v version, server string) {
	t.Helper()
	name := filepath.Join(dir, "holdfast-client-"+v.semver)
	match(t, read(t, name+".pom"), regexp.QuoteMeta("<version>"+v.semver+"</version>"))
	match(t, must(t, dir, "jar", "-tf", name+"-sources.jar"), "io/github/holdfastlock/HoldfastClient.java")
	match(t, must(t, dir, "jar", "-tf", name+"-javadoc.jar"), "io/github/holdfastlock/HoldfastClient.html")

	node := exec.Command(server, "dev", "--throwaway")
	stdout, err := node.StdoutPipe()
	if err := errors.Join(err, node.Start()); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = node.Process.Signal(os.Interrupt), node.Wait() }()
	var endpoint string
	if _, err := fmt.Fscanf(stdout, "HOLDFAST_ENDPOINTS=%s", &endpoint); err != nil {
		t.Fatalf("start a node: %v", err)
	}
	_, example, _ := strings.Cut(read(t, filepath.Join(checkout, "client/java/README.md")), "```java\n")
	example, _, _ = strings.Cut(example, "```")
	outside := t.TempDir()
	if err := os.WriteFile(filepath.Join(outside, "Report.java"), []byte(example), 0o644); err != nil {
		t.Fatal(err)
	}
	output := must(t, outside, "env", "HOLDFAST_ENDPOINTS="+endpoint,
		"java", "-p", name+".jar", "--add-modules", "io.github.holdfastlock", "Report.java")
	match(t, output, `writing with token \d+`)
}

func TestMissingToolsAreListed(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	err := checkTools(t.Context(), "python3")
	if err == nil {
		t.Fatal("no error with an empty PATH")
	}
	match(t, err.Error(), `(?s)git.*tar.*Node.js.*npm.*JDK.*Maven.*Python`)
}

func TestUnsupportedPlatform(t *testing.T) {
	if _, err := parsePlatforms("linux/amd64,windows/amd64"); err == nil || !strings.Contains(err.Error(), `"windows/amd64"`) {
		t.Errorf("got %v, want an error that names the platform", err)
	}
}
