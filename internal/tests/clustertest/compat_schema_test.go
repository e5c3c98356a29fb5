//go:build integration

package clustertest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// facts is a set of statements about one version.
type facts map[string]bool

func (f facts) add(format string, args ...any) { f[fmt.Sprintf(format, args...)] = true }

// requireKept fails for each released fact that is no longer true. A comparison proves nothing about what was
// never observed, so it also fails if the released facts lack one of samples.
func requireKept(t *testing.T, released, now facts, samples ...string) {
	t.Helper()
	for _, fact := range slices.Sorted(maps.Keys(released)) {
		if !now[fact] {
			t.Errorf("released, but missing now: %s", fact)
		}
	}
	for _, fact := range samples {
		if !released[fact] {
			t.Errorf("not observed in the release: %s", fact)
		}
	}
	t.Logf("compared %d facts", len(released))
}

// TestCompatibleChartValues requires every released value of the Helm chart, with its types and choices.
func TestCompatibleChartValues(t *testing.T) {
	t.Parallel()
	record := func(t *testing.T, root string) facts {
		f, chart := facts{}, filepath.Join(root, "deploy/helm/holdfast")
		f.addKeys("values", readDocument(t, chart+"/values.yaml"))
		schema := readDocument(t, chart+"/values.schema.json")
		f.addSchema(schema, "values", schema)
		return f
	}
	r := lastRelease(t)
	old := record(t, r.source(t))
	requireKept(t, old, record(t, "../../.."), "values.guardPause has type boolean",
		"values.backup.storage.size has a default", "values.prepareToGrow has type boolean", "values.external.type may be NodePort")
}

// TestCompatibleOpenAPI requires every released operation of the HTTP API, with its fields, statuses and error
// codes. The tests of package httpapi hold the server to that description.
func TestCompatibleOpenAPI(t *testing.T) {
	t.Parallel()
	record := func(t *testing.T, root string) facts {
		f, doc := facts{}, readDocument(t, filepath.Join(root, "cluster/httpapi/openapi.json"))
		for path, methods := range object(doc["paths"]) {
			for method, operation := range object(methods) {
				f.addOperation(doc, method+" "+path, object(operation))
			}
		}
		return f
	}
	r := lastRelease(t)
	old, now := record(t, r.source(t)), record(t, "../../..")
	requireKept(t, old, now, "post /v1/acquire request.shared has type boolean", "get /v1/holders ?key exists",
		"post /v1/acquire 200.token has type string", "post /v1/renew request requires lease")
	for fact := range now {
		if operation, _, ok := strings.Cut(fact, " request requires "); ok && old[operation+" exists"] && !old[fact] {
			t.Errorf("released requests fail now: %s", fact)
		}
	}
}

// readDocument reads YAML or JSON.
func readDocument(t *testing.T, path string) (doc map[string]any) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err == nil {
		err = yaml.Unmarshal(text, &doc)
	}
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

func object(v any) map[string]any { m, _ := v.(map[string]any); return m }

// elements returns the elements of a list, and any other value as a list of one.
func elements(v any) []any {
	if list, ok := v.([]any); ok || v == nil {
		return list
	}
	return []any{v}
}

// resolve returns the object that v refers to in doc, or v if it is no reference.
func resolve(doc map[string]any, v any) map[string]any {
	ref, ok := object(v)["$ref"].(string)
	if !ok {
		return object(v)
	}
	target := doc
	for name := range strings.SplitSeq(strings.TrimPrefix(ref, "#/"), "/") {
		target = object(target[name])
	}
	return target
}

func (f facts) addKeys(path string, values map[string]any) {
	for key, value := range values {
		f.add("%s.%s has a default", path, key)
		f.addKeys(path+"."+key, object(value))
	}
}

func (f facts) addOperation(doc map[string]any, name string, operation map[string]any) {
	addBody := func(name string, body any) {
		f.addSchema(doc, name, object(object(resolve(doc, body)["content"])["application/json"])["schema"])
	}
	f.add("%s exists", name)
	for _, p := range elements(operation["parameters"]) {
		f.addSchema(doc, fmt.Sprint(name, " ?", resolve(doc, p)["name"]), resolve(doc, p)["schema"])
	}
	addBody(name+" request", operation["requestBody"])
	for status, response := range object(operation["responses"]) {
		addBody(name+" "+status, response)
	}
}

// addSchema records what a JSON schema allows at path, wherever in doc its definitions are.
func (f facts) addSchema(doc map[string]any, path string, v any) {
	f.add("%s exists", path)
	schema := object(v)
	if schema["$ref"] != nil {
		f.addSchema(doc, path, resolve(doc, schema))
	}
	for keyword, verb := range map[string]string{"type": "has type", "enum": "may be", "const": "may be", "required": "requires"} {
		for _, value := range elements(schema[keyword]) {
			f.add("%s %s %v", path, verb, value)
		}
	}
	for _, keyword := range []string{"allOf", "anyOf", "oneOf"} {
		for _, part := range elements(schema[keyword]) {
			f.addSchema(doc, path, part)
		}
	}
	for name, property := range object(schema["properties"]) {
		f.addSchema(doc, path+"."+name, property)
	}
	for keyword, suffix := range map[string]string{"items": "[]", "additionalProperties": ".*"} {
		if inner := object(schema[keyword]); inner != nil {
			f.addSchema(doc, path+suffix, inner)
		}
	}
}
