package tests

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// repo is the repository. All paths in these tests are relative to it.
var repo = os.DirFS("../..")

func read(t *testing.T, name string) string {
	t.Helper()
	raw, err := fs.ReadFile(repo, name)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

func exists(name string) bool {
	_, err := fs.Stat(repo, path.Clean(name))
	return err == nil
}

// files lists the repository's files whose names end in suffix, without build output.
func files(t *testing.T, suffix string) (names []string) {
	t.Helper()
	err := fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (name == "bin" || slices.Contains([]string{"dist", "target", "node_modules", "__pycache__"}, d.Name())):
			return fs.SkipDir
		case d.IsDir() && name != "." && name != ".ci" && strings.HasPrefix(d.Name(), "."):
			return fs.SkipDir
		case !d.IsDir() && strings.HasSuffix(name, suffix):
			names = append(names, name)
		}
		return nil
	})
	if err != nil || len(names) == 0 {
		t.Fatalf("found %d files *%s, error %v", len(names), suffix, err)
	}
	return names
}

var (
	fencedCode = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$")
	inlineCode = regexp.MustCompile("`([^`]+)`")
)

type codeBlock struct{ language, code string }

// codeBlocks returns the fenced blocks of a page that are in one of the languages.
func codeBlocks(page string, languages ...string) (blocks []codeBlock) {
	for _, m := range fencedCode.FindAllStringSubmatch(page, -1) {
		if slices.Contains(languages, m[1]) {
			blocks = append(blocks, codeBlock{m[1], m[2]})
		}
	}
	return blocks
}

// sectionOf returns the text from a heading to the next one below the title's level, or "" if the page has no such heading.
func sectionOf(page, heading string) string {
	_, section, _ := strings.Cut(page, "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	return section
}

// matches returns the first group of every match.
func matches(pattern, text string) (groups []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		groups = append(groups, m[1])
	}
	return groups
}

const declaredAnchor = `<a name="([^"]+)">`

// anchors returns the anchors that GitHub generates for a page's headings, and those that the page declares.
func anchors(page string) (all []string) {
	punctuation := regexp.MustCompile(`[^\pL\pN _-]`)
	seen := map[string]int{}
	for _, heading := range matches(`(?m)^#+ (.*)$`, fencedCode.ReplaceAllString(page, "")) {
		anchor := strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
		n := seen[anchor]
		seen[anchor]++
		if n > 0 {
			anchor = fmt.Sprintf("%s-%d", anchor, n)
		}
		all = append(all, anchor)
	}
	return append(all, matches(declaredAnchor, page)...)
}

// links returns the targets of a page's relative links.
func links(page string) []string {
	prose := inlineCode.ReplaceAllString(fencedCode.ReplaceAllString(page, ""), "")
	return slices.DeleteFunc(matches(`\]\(([^)\s]+)\)`, prose), func(s string) bool { return strings.Contains(s, "://") })
}
