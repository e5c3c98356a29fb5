package admin

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
)

func httpReference(t *testing.T) string {
	t.Helper()
	raw, err := os.ReadFile("../../docs/reference/http.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

// The reference lists exactly the server's routes, with their methods, parameters and access levels.
func TestRoutesAreDocumented(t *testing.T) {
	var documented []string
	row := regexp.MustCompile(`(?m)^\| ((?:GET|POST) /\S*) \|([^|]*)\|[^|]*\| ([a-z ]+) \|$`)
	for _, m := range row.FindAllStringSubmatch(strings.ReplaceAll(httpReference(t), "`", ""), -1) {
		documented = append(documented, fmt.Sprintf("%s (%s) %s", m[1], strings.TrimSpace(m[2]), m[3]))
	}
	h := newSite(t).srv.h
	h.cfg.Profiles = true
	for _, e := range h.endpoints() {
		method, access := "GET", "read"
		switch {
		case e.mutates && e.adminOnly:
			method, access = "POST", "admin read"
		case e.mutates && e.open:
			method, access = "POST", "open"
		case e.mutates:
			method, access = "POST", "change"
		case e.adminOnly:
			access = "admin read"
		case e.needsQuery:
			access = "query"
		case e.public:
			access = "public"
		case e.open:
			access = "open"
		}
		route := fmt.Sprintf("%s %s (%s) %s", method, e.path, strings.Join(e.params, ", "), access)
		if i := slices.Index(documented, route); i >= 0 {
			documented = slices.Delete(documented, i, i+1)
		} else {
			t.Errorf("not documented: %s", route)
		}
	}
	for _, route := range documented {
		t.Errorf("documented but not served: %s", route)
	}
}

func TestJSONFieldsAreDocumented(t *testing.T) {
	page := httpReference(t)
	var walk func(reflect.Type)
	walk = func(typ reflect.Type) {
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice:
			walk(typ.Elem())
		case reflect.Struct:
			for i := range typ.NumField() {
				f := typ.Field(i)
				name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
				if name != "" && name != "-" && !strings.Contains(page, "`"+name+"`") && !strings.Contains(page, `"`+name+`":`) {
					t.Errorf("field %s of %s is not documented", name, typ)
				}
				if name != "" || f.Anonymous {
					walk(f.Type)
				}
			}
		}
	}
	for _, body := range []any{adminapi.Overview{}, adminapi.LockList{}, adminapi.Digest{}, adminapi.Change{},
		adminapi.Changed{}, adminapi.ErrorBody{}, drift.Report{}, activity.Scope{},
		history.List{}, jobindex.List{}, activity.WaiterList{}, activity.ClientList{}, activity.ContentionList{}, adminapi.Quorum{}, adminapi.StuckList{}} {
		walk(reflect.TypeOf(body))
	}
}

// Package adminapi cannot import package cluster.
func TestAPIConstantsAreThoseOfTheNode(t *testing.T) {
	for text, role := range map[string]cluster.Role{
		adminapi.RoleLeader: cluster.RoleLeader, adminapi.RoleFollower: cluster.RoleFollower,
		adminapi.RoleNonvoter: cluster.RoleNonvoter, adminapi.RoleForming: cluster.RoleForming,
		adminapi.RoleRemoved: cluster.RoleRemoved, adminapi.RoleSuperseded: cluster.RoleSuperseded,
	} {
		if text != string(role) {
			t.Errorf("adminapi has the role %q in place of %q", text, role)
		}
	}
	if adminapi.MaxLag != cluster.InFlight {
		t.Errorf("adminapi.MaxLag must be %d", cluster.InFlight)
	}
}
