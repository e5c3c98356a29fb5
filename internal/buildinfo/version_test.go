package buildinfo

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile("../../" + file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestManifestsHaveTheVersion(t *testing.T) {
	for file, format := range map[string]string{
		"client/gocronlock/go.mod":                        "\tgithub.com/holdfast-lock/holdfast v%s",
		"client/examples/go.mod":                          "\tgithub.com/holdfast-lock/holdfast v%s",
		"client/java/adapters/pom.xml":                    `  <version>%s</version>`,
		"client/java/adapters/shedlock/pom.xml":           `    <version>%s</version>`,
		"client/java/adapters/spring-integration/pom.xml": `    <version>%s</version>`,
		"client/python/adapters/tooz/pyproject.toml":      `version = "%s"`,
		"client/java/pom.xml":                             `  <version>%s</version>`,
		"client/java/recipes/pom.xml":                     `    <version>%s</version>`,
		"client/java/README.md":                           `  <version>%s</version>`,
		"client/python/pyproject.toml":                    `version = "%s"`,
		"client/typescript/package.json":                  `  "version": "%s",`,
		"client/typescript/README.md":                     `npm install ./holdfast-%s.tgz`,
		"deploy/helm/holdfast/Chart.yaml":                 `version: %s`,
	} {
		line := fmt.Sprintf(format, Version)
		if !strings.Contains(read(t, file), "\n"+line+"\n") {
			t.Errorf("%s lacks the line: %s", file, line)
		}
	}
}

func TestVersionIsAboveEveryRelease(t *testing.T) {
	parse := func(version string) []int {
		var major, minor, patch int
		_, err := fmt.Sscanf(version+"\n", "%d.%d.%d\n", &major, &minor, &patch)
		if err != nil {
			t.Fatalf("version %q is not of the form 1.2.3: %v", version, err)
		}
		return []int{major, minor, patch}
	}
	releases := regexp.MustCompile(`(?m)^\w.*`).FindAllString(read(t, ".ci/releases"), -1)
	if len(releases) == 0 {
		t.Fatal(".ci/releases lists no release")
	}
	for _, release := range releases {
		columns := strings.Fields(release)
		released := columns[len(columns)-1]
		if slices.Compare(parse(Version), parse(released)) <= 0 {
			t.Errorf("the version is %s, but %s is released: raise Version and the manifests", Version, released)
		}
	}
}
