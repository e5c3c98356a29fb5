//go:build integration

package clustertest

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestCompatibleSettings sets every environment variable of the last release, and then every key of its
// configuration file. The working tree must accept them, while it rejects unknown names.
func TestCompatibleSettings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	old := &surface{t: t, program: lastRelease(t).binary(t)}
	old.output("certs", dir, "--peers", "n1=127.0.0.1")
	write := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	values := map[string]string{ // for settings without a default, by the end of their name
		"node-id": "n1", "data-dir": dir + "/data", "peers": "n1=127.0.0.1:7421", "-addr": "127.0.0.1:7421",
		"tls-cert": dir + "/n1.pem", "tls-key": dir + "/n1-key.pem", "tls-ca": dir + "/ca.pem",
		"no-grants-until": "2026-01-31T03:15:00Z",
		"config":          write("empty.yaml", ""), "access-file": write("access.yaml", releasedAccessKeys),
	}
	var env []string
	var yaml bytes.Buffer
	seen := map[string]bool{}
	row := regexp.MustCompile("(?m)^\\| `--([\\w-]+)` \\| `(HOLDFAST_\\w+)` \\| .*? \\| (?:`([^`]*)`)? \\|")
	for section := range strings.SplitSeq(old.output("docs"), "### ") { // serve comes first
		for _, m := range row.FindAllStringSubmatch(section, -1) {
			name, variable, value := m[1], m[2], m[3]
			for suffix, v := range values {
				if value == "" && strings.HasSuffix(name, suffix) {
					value = v
				}
			}
			if name == "http-addr" {
				value = "127.0.0.1:7423" // not the peer port
			}
			if value == "" {
				value = "0" // an empty variable counts as not set
			}
			if !seen[variable] {
				seen[variable], env = true, append(env, variable+"="+value)
			}
			if strings.HasPrefix(section, "holdfast serve\n") && name != "config" {
				fmt.Fprintf(&yaml, "%s: %q\n", name, value)
			}
		}
	}
	if !seen["HOLDFAST_SHUTDOWN_GRACE"] || !seen["HOLDFAST_SECRET_FILE"] {
		t.Fatalf("failed to read the release's settings: found only %v", env)
	}
	for _, tc := range []struct {
		name string
		env  []string
		want int
	}{
		{"released variables", env, 0},
		{"released keys", []string{"HOLDFAST_CONFIG=" + write("all.yaml", yaml.String())}, 0},
		{"unknown variable", append(slices.Clip(env), "HOLDFAST_UNKNOWN=1"), 0},
		{"misspelled variable", []string{"HOLDFAST_CONFIG=" + write("all.yaml", yaml.String()), "HOLDFAST_NODEID=n1"}, 78},
		{"unknown key", []string{"HOLDFAST_CONFIG=" + write("unknown.yaml", yaml.String()+"unknown: 1\n")}, 78},
	} {
		p := StartProcess(t, tc.env, Binary(t), "serve", "--check-config")
		if code := p.Wait(Patience); code != tc.want {
			t.Errorf("%s: exit code %d, want %d\n%s", tc.name, code, tc.want, p.Err)
		}
		// A variable that is no longer a setting only causes a warning, so the exit code does not show its loss.
		if ignored := strings.Contains(p.Err.String(), "is not a setting and is ignored"); ignored != (tc.name == "unknown variable") {
			t.Errorf("%s: a variable was ignored: %v\n%s", tc.name, ignored, p.Err)
		}
	}
}

// releasedAccessKeys is an access file with every key that the last release knows.
const releasedAccessKeys = `{
 default-quota: { grants: 10, bytes: 1MiB, waiters: 10, lease: 1m, sessions: 10 },
 revoked-certificates: { former: 2026-01-01T00:00:00Z },
 clients: { app: { secrets: [], acquire: ['*'], query: [], break: [], admin: true, quota: { grants: 20 } } }
}
`

// retiredKeys are those of the last release that this version never sends, and whose absence that release accepts.
var retiredKeys = []string{"json:no_grants_until", "json:stores_pause"}

// TestCompatibleStructTags covers the keys that a session does not show: optional ones, request
// bodies, the drill report, files and peer messages. All JSON and YAML keys of a released struct
// must still be together in one struct, whatever its name and package are now.
func TestCompatibleStructTags(t *testing.T) {
	t.Parallel()
	now := slices.Collect(maps.Values(structKeys(t, "../../..")))
	old := structKeys(t, lastRelease(t).source(t))
	if len(old) == 0 {
		t.Fatal("found no struct tags in the release")
	}
	for name, keys := range old {
		keys = slices.DeleteFunc(keys, func(k string) bool { return slices.Contains(retiredKeys, k) })
		missing := keys // from the closest match
		for _, candidate := range now {
			rest := slices.DeleteFunc(slices.Clone(keys), func(k string) bool { return slices.Contains(candidate, k) })
			if len(rest) < len(missing) {
				missing = rest
			}
		}
		if len(missing) > 0 {
			t.Errorf("released, but missing now: %v of the struct in %s", missing, name)
		}
	}
}

// structKeys returns the JSON and YAML keys of each struct that has any.
func structKeys(t *testing.T, root string) map[string][]string {
	all := map[string][]string{}
	walkSource(t, root, func(file string, n ast.Node) {
		source, isFile := n.(*ast.File)
		if !isFile {
			return
		}

		declared := map[string]*ast.StructType{}
		for n := range ast.Preorder(source) {
			if spec, ok := n.(*ast.TypeSpec); ok {
				declared[spec.Name.Name], _ = spec.Type.(*ast.StructType)
			}
		}

		for n := range ast.Preorder(source) {
			st, _ := n.(*ast.StructType)
			if keys := keysOf(st, declared); len(keys) > 0 {
				all[fmt.Sprintf("%s at byte %d", file, st.Pos())] = keys
			}
		}
	})
	return all
}

// keysOf returns the keys of a struct, which may be nil. They include those of an embedded struct that is declared in its file.
func keysOf(st *ast.StructType, declared map[string]*ast.StructType) (keys []string) {
	if st == nil {
		return nil
	}
	for _, f := range st.Fields.List {
		if f.Tag == nil {
			if embedded, ok := f.Type.(*ast.Ident); ok && len(f.Names) == 0 {
				keys = append(keys, keysOf(declared[embedded.Name], declared)...)
			}
			continue
		}
		for _, format := range []string{"json", "yaml"} {
			key, _, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get(format), ",")
			if key != "" && key != "-" {
				keys = append(keys, format+":"+key)
			}
		}
	}
	return keys
}

// walkSource visits the syntax of the module in root, without tests and nested modules.
func walkSource(t *testing.T, root string, visit func(file string, n ast.Node)) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		if d.IsDir() {
			if _, err := os.Stat(filepath.Join(root, path, "go.mod")); err == nil || path == "bin" || path == ".git" || d.Name() == "node_modules" {
				return fs.SkipDir
			}
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, path), nil, parser.SkipObjectResolution)
		if err == nil {
			for n := range ast.Preorder(f) {
				visit(path, n)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
