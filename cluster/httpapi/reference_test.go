package httpapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func readFile(t *testing.T, path string) string {
	t.Helper()
	raw, err := os.ReadFile(path)
	must(t, err)
	return string(raw)
}

// The manual and the OpenAPI description have exactly the server's routes and fields. A test in package deploy
// validates real requests and responses against the description.
func TestRoutesAreDescribed(t *testing.T) {
	var doc struct {
		Paths map[string]map[string]struct {
			Parameters  []struct{ Name string }
			Responses   map[int]any
			RequestBody struct {
				Content map[string]struct{ Schema map[string]string }
			}
		}
		Components struct {
			Schemas map[string]struct{ Properties map[string]any }
		}
	}
	must(t, json.Unmarshal(openAPI, &doc))
	manual := regexp.MustCompile(`\| +\|`).ReplaceAllString(strings.ReplaceAll(readFile(t, "../../docs/reference/http-api.md"), "`", ""), "|  |")
	if rows := strings.Count(manual, "| GET /") + strings.Count(manual, "| POST /"); len(doc.Paths) != len(routes) || rows != len(routes) {
		t.Errorf("%d routes, but %d are described and %d are in the manual", len(routes), len(doc.Paths), rows)
	}
	for _, rt := range routes {
		op, ok := doc.Paths[rt.path][strings.ToLower(rt.method)]
		schema := strings.TrimPrefix(op.RequestBody.Content["application/json"].Schema["$ref"], "#/components/schemas/")
		fields := slices.Collect(maps.Keys(doc.Components.Schemas[schema].Properties))
		for _, p := range op.Parameters {
			fields = append(fields, p.Name)
		}
		want := slices.Clone(rt.fields)
		if slices.Contains(want, "once") { // the caller must then pass the age of a repeated request
			want = append(want, waitedParameter)
		}
		slices.Sort(want)
		slices.Sort(fields)
		if !ok || !slices.Equal(fields, want) {
			t.Errorf("%s %s takes %v, but is described with %v", rt.method, rt.path, want, fields)
		}
		if op.Responses[busy.status] == nil {
			t.Errorf("%s %s is described without %v, which any request can get at the session limit", rt.method, rt.path, busy)
		}
		if row := fmt.Sprintf("| %s %s | %s |", rt.method, rt.path, strings.Join(rt.fields, ", ")); !strings.Contains(manual, row) {
			t.Errorf("the manual has no row %s", row)
		}
	}
}

// A reference or a union becomes a type of its own in a generated client. openapi-generator assigns it the bare
// default, which does not compile in Go or Java. "make test-rollouts" runs the generator itself.
func TestOnlyPlainFieldsHaveDefaults(t *testing.T) {
	var check func(path string, value any)
	check = func(path string, value any) {
		switch value := value.(type) {
		case []any:
			for i, element := range value {
				check(fmt.Sprint(path, "/", i), element)
			}
		case map[string]any:
			for _, keyword := range []string{"$ref", "oneOf", "anyOf", "allOf"} {
				if value[keyword] != nil && value["default"] != nil {
					t.Errorf("%s has a default beside %s: state the default in its description", path, keyword)
				}
			}
			for name, member := range value {
				check(path+"/"+name, member)
			}
		}
	}
	var doc any
	must(t, json.Unmarshal(openAPI, &doc))
	check("#", doc)
}

func TestErrorsAreDescribed(t *testing.T) {
	manual := readFile(t, "../../docs/reference/http-api.md")
	all := []failure{notLeader, badRequest, unauthenticated, forbidden, notFound, badMethod, tooSlow, timeout, notHeld,
		unknownRun, completed, wrongCluster, tooLarge, badContentType, busy, noLeader, indeterminate}
	if n := strings.Count(readFile(t, "respond.go"), "= failure{"); n != len(all) {
		t.Errorf("this test lists %d of %d failures", len(all), n)
	}
	for _, f := range all {
		if !strings.Contains(manual, fmt.Sprintf("| %d | `%s` |", f.status, f.code)) {
			t.Errorf("the manual lacks %v", f)
		}
		described := strings.Contains(string(openAPI), `"`+f.code+`"`) && strings.Contains(string(openAPI), fmt.Sprintf(`"%d":`, f.status))
		if !described && f != notFound && f != badMethod { // those belong to no operation
			t.Errorf("the OpenAPI description lacks %v", f)
		}
	}
}
