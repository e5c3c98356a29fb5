//go:build integration

package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

const deploy = "../../../../deploy"

// samples are code blocks, each with what its copy button must give.
var samples = []struct{ language, code, copied string }{
	{"console", "$ echo '<a> & \"b\"'\n<a> & \"b\"\n$ true\n$ echo it\\'s\nit's", "echo '<a> & \"b\"'\ntrue\necho it\\'s"},
	{"console", "$ echo a \\\n    --b\na --b", "echo a \\\n    --b"},
	{"console", "$ true &&\n  echo a |\n  cat\na", "true &&\n  echo a |\n  cat"},
	{"console", "$ cat <<EOF\n$ a\n\nb\nEOF\n$ echo 'c\nd'\nc\nd", "cat <<EOF\n$ a\n\nb\nEOF\necho 'c\nd'"},
	{"console", "$ for i in 1; do\n  echo $i\ndone\n1", "for i in 1; do\n  echo $i\ndone"},
	{"text", "$ forward\n# Then run:\nexport A=1", "forward"},
	{"text", "KEY  TOKEN\na    1", "KEY  TOKEN\na    1"},
	{"console", "echo a", "echo a"},
	{"sh", "# A comment.\ncat <<EOF\n$ a\nEOF", "# A comment.\ncat <<EOF\n$ a\nEOF"},
	{"crontab", longCommand, longCommand},
	{"console", "$ " + longCommand + "\nKEY  " + strings.Repeat("HOLDER ", 30), longCommand},
}

var longCommand = "holdfast lock " + strings.Repeat("k", 100) + strings.Repeat(" --at-most 15m --once 1h", 12)

// buildSite adds the page sample.md to dir/manual, and builds dir/site.
func buildSite(t *testing.T, dir, page string) (output string, err error) {
	t.Helper()
	if err := os.CopyFS(dir, fstest.MapFS{"manual/sample.md": {Data: []byte(page)}}); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(deploy+"/site/build", dir).CombinedOutput()
	return string(out), err
}

func TestSiteRefusesFaultyPages(t *testing.T) {
	for page, wants := range map[string][]string{
		"# Sample\n\n> 1. Step\n>    - detail\n": {
			`sample.md:4: CommonMark has "detail" in quote > numbered list > item 1 > list > item 1, but`,
			"keep lists out of quotes",
		},
		"# Sample\n\n```console\n$ echo 'a\na\n```\n": {"bash finds no end of this command", "echo 'a"},
	} {
		output, err := buildSite(t, t.TempDir(), page)
		for _, want := range wants {
			if err == nil || !strings.Contains(output, want) {
				t.Errorf("the build ended with %v, and should fail with %q:\n%s", err, want, output)
			}
		}
	}
}

func TestSite(t *testing.T) {
	// Each sample is a step, so that the build compares its nesting, also behind a marker of two digits.
	page := "# Sample\n\nSteps:\n"
	for i, s := range samples {
		marker := fmt.Sprintf("%d. ", i+1)
		step := fmt.Sprintf("Step:\n- detail\n  - finer\n\n```%s\n%s\n```\nAfterward.", s.language, s.code)
		page += marker + strings.ReplaceAll(step, "\n", "\n"+strings.Repeat(" ", len(marker))) + "\n"
	}
	dir := t.TempDir()
	writeManual := exec.Command("go", "-C", deploy, "run", "./release", "-version", "test", "manual", filepath.Join(dir, "manual"))
	if output, err := writeManual.CombinedOutput(); err != nil {
		t.Fatalf("write the manual: %v\n%s", err, output)
	}
	output, err := buildSite(t, dir, page)
	if err != nil {
		t.Fatalf("build the site: %v\n%s", err, output)
	}
	files := http.FileServer(http.Dir(filepath.Join(dir, "site")))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The browser logs a request to another host as a violation, which fails checkClean.
		w.Header().Set("Content-Security-Policy", "default-src 'self' 'unsafe-inline' data: blob:")
		files.ServeHTTP(w, r)
	}))
	defer server.Close()

	b := openBrowser(t)
	for _, check := range []struct {
		name string
		run  func(b *browser, url string)
	}{{"colors", checkColors}, {"copy", checkCopyButtons}, {"wrap", checkWrapping}, {"search", checkSearch}} {
		t.Run(check.name, func(t *testing.T) {
			b.t = t
			check.run(b, server.URL)
		})
	}
	b.t = t
	b.mu.Lock()
	// The theme's search field causes this harmless notice.
	b.problems = slices.DeleteFunc(b.problems, func(p string) bool { return strings.HasPrefix(p, "Autofocus processing was blocked") })
	b.mu.Unlock()
	b.checkClean()
}

// yields waits until a script's result is want.
func (b *browser) yields(script, want string) {
	b.t.Helper()
	clustertest.Within(b.t, patience, func() error {
		if got := get(b, chromedp.Evaluate[string](script)); got != want {
			return fmt.Errorf("%s is %q, not %q", script, got, want)
		}
		return nil
	})
}

func checkColors(b *browser, url string) {
	prefer := func(scheme string) {
		media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}}
		if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, media); err != nil {
			b.t.Fatal(err)
		}
	}
	expect := func(scheme string) {
		b.t.Helper()
		b.yields(`getComputedStyle(document.body).colorScheme === "dark" ? "dark" : "light"`, scheme)
	}
	visit := func() { b.do(chromedp.Navigate(url + "/docs/stuck-lock/")) }
	toggle := func() { b.do(chromedp.Click(chromedp.CSS(`[data-md-component=palette] label:not([hidden])`))) }

	prefer("light")
	visit()
	expect("light")
	prefer("dark")
	expect("dark")
	visit()
	expect("dark")

	// The reader's choice lasts, until the toggle returns to the system's.
	toggle()
	toggle()
	visit()
	expect("light")
	toggle()
	expect("dark")
	prefer("light")
	expect("light")
}

func checkCopyButtons(b *browser, url string) {
	b.do(chromedp.Navigate(url + "/sample/"))
	b.yields(`String(document.querySelectorAll("[data-md-type=copy]").length)`, fmt.Sprint(len(samples)))
	for i, s := range samples {
		// The button copies from a temporary text area.
		got := get(b, chromedp.Evaluate[string](fmt.Sprintf(`{
			let copied;
			document.execCommand = () => (copied = document.activeElement.value, true);
			document.querySelectorAll("[data-md-type=copy]")[%d].click();
			copied }`, i)))
		if got != s.copied {
			b.t.Errorf("the copy of\n%s\nis\n%s", s.code, got)
		}
	}

	selected := get(b, chromedp.Evaluate[string](`
		getSelection().selectAllChildren([...document.querySelectorAll("pre > code")].at(-1));
		getSelection().toString()`))
	if !strings.HasPrefix(selected, longCommand+"\nKEY  HOLDER ") {
		b.t.Errorf("the selection of a wrapped command is %q", selected)
	}
}

// badlyWrapped lists the words of code blocks that are cut off, and the flags and the rows of tables that are divided.
const badlyWrapped = `[...document.querySelectorAll(".highlight:not(.language-go, .language-python) code")].flatMap(code => {
	const faults = [], texts = document.createTreeWalker(code, NodeFilter.SHOW_TEXT), range = new Range();
	while (texts.nextNode()) {
		const text = texts.currentNode, isTable = /^[A-Z]+  +[A-Z]+/m.test(text.data);
		for (const match of text.data.matchAll(isTable ? /.+/g : /\S+/g)) {
			range.setStart(text, match.index);
			range.setEnd(text, match.index + match[0].length);
			if (!isTable && range.getBoundingClientRect().right > code.getBoundingClientRect().right) {
				faults.push("cut off: " + match[0]);
			}
			if ((isTable || /^--[a-z-]+$/.test(match[0])) && range.getClientRects().length > 1) {
				faults.push("divided: " + match[0]);
			}
		}
	}
	return faults;
})`

func checkWrapping(b *browser, url string) {
	for _, page := range []string{"/sample/", "/docs/scheduled-jobs/"} {
		b.do(chromedp.Navigate(url + page))
		for _, width := range []int64{390, 1280} {
			b.do(chromedp.EmulateViewport(width, 1000))
			if faults := get(b, chromedp.Evaluate[[]string](badlyWrapped)); len(faults) > 0 {
				b.t.Errorf("%s at %d px: %q", page, width, faults)
			}
		}
	}
}

func checkSearch(b *browser, url string) {
	// The search has a shadow DOM of its own.
	const dialog = `[...document.body.children].find(e => e.shadowRoot)?.shadowRoot`
	for _, query := range []string{"unlock", "force release"} {
		b.do(chromedp.Navigate(url))
		b.yields(`String(!!`+dialog+`?.querySelector("input"))`, "true")
		b.do(chromedp.Click(chromedp.CSS(".md-search__button")))
		b.yields(dialog+`.activeElement?.tagName ?? ""`, "INPUT")
		b.do(chromedp.KeyEvent(query))

		var pages []string
		clustertest.Within(b.t, patience, func() error {
			pages = get(b, chromedp.Evaluate[[]string](fmt.Sprintf(`[...%s.querySelectorAll("a")]
				.filter(a => new URL(a.href).searchParams.get("h") === %q).slice(0, 3).map(a => a.pathname)`, dialog, query)))
			if len(pages) == 0 {
				return fmt.Errorf("no results for %q", query)
			}
			return nil
		})
		if !slices.Contains(pages, "/docs/stuck-lock/") {
			b.t.Errorf("the first results for %q are %q", query, pages)
		}
	}
}
