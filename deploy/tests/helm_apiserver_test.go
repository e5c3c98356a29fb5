//go:build integration

package tests

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/yaml"
)

// apiServer is as much of the Kubernetes API as the helm and kubectl commands use. It stores objects, applies patches and
// refuses changes to immutable fields. It has no controllers, but runs the pod of each hook when it is created.
type apiServer struct {
	t   *testing.T
	url string
	// run runs a hook's pod to its end. If it is nil, every hook succeeds.
	run func(corev1.PodSpec) (log string, err error)

	mu      sync.Mutex
	objects map[string]*unstructured.Unstructured // by path
	logs    map[string]string                     // by pod name
}

var servedKinds = map[string][]string{
	"v1":                   {"ConfigMap", "Namespace", "PersistentVolumeClaim", "Pod", "Secret", "Service", "ServiceAccount"},
	"apps/v1":              {"StatefulSet"},
	"batch/v1":             {"CronJob", "Job"},
	"networking.k8s.io/v1": {"NetworkPolicy"},
	"policy/v1":            {"PodDisruptionBudget"},
	"scheduling.k8s.io/v1": {"PriorityClass"},
}

var shortNames = map[string][]string{"PersistentVolumeClaim": {"pvc"}}

var immutableFields = map[string][]string{
	"StatefulSet": {"selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"},
	"Job":         {"template"},
	"Pod":         {"containers", "volumes"},
}

var claimType = metav1.TypeMeta{APIVersion: "v1", Kind: "PersistentVolumeClaim"}

type document = map[string]any

func newAPIServer(t *testing.T) *apiServer {
	s := &apiServer{t: t, objects: map[string]*unstructured.Unstructured{}, logs: map[string]string{}}
	mux := http.NewServeMux()
	serve := func(path string, doc document) {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { respond(w, http.StatusOK, doc) })
	}
	var groups []document
	schemas := document{}
	for apiVersion, kinds := range servedKinds {
		root, group := "/api/v1", path.Dir(apiVersion)
		if group == "." {
			group = ""
		} else {
			root = "/apis/" + apiVersion
			groups = append(groups, document{"name": group, "versions": []document{{"groupVersion": apiVersion, "version": "v1"}}})
		}
		var resources []document
		operations := document{}
		for _, kind := range kinds {
			plural := strings.NewReplacer("policys", "policies", "classs", "classes").Replace(strings.ToLower(kind) + "s")
			namespaced := kind != "Namespace" && kind != "PriorityClass"
			resources = append(resources, document{
				"name": plural, "shortNames": shortNames[kind], "kind": kind, "namespaced": namespaced, "verbs": []string{"get", "list", "watch"},
			})
			// This tells the client to leave validation to the server.
			operations["/"+plural] = document{"patch": document{
				"x-kubernetes-group-version-kind": document{"group": group, "version": "v1", "kind": kind},
				"parameters":                      []document{{"name": "fieldValidation", "in": "query"}},
			}}
			collection := root + "/" + plural
			if namespaced {
				collection = root + "/namespaces/{namespace}/" + plural
			}
			mux.HandleFunc("GET "+collection, func(w http.ResponseWriter, r *http.Request) { s.list(w, r, apiVersion, kind) })
			mux.HandleFunc("POST "+collection, s.object)
			mux.HandleFunc(collection+"/{name}", s.object)
		}
		serve(root, document{"groupVersion": apiVersion, "resources": resources})
		serve("/openapi/v3"+root, document{"openapi": "3.0.0", "paths": operations})
		schemas[root[1:]] = document{"serverRelativeURL": "/openapi/v3" + root}
	}
	serve("/version", document{"major": "1", "minor": "32", "gitVersion": "v1.32.0"})
	serve("/api", document{"versions": []string{"v1"}})
	serve("/apis", document{"groups": groups})
	serve("/openapi/v3", document{"paths": schemas})
	mux.HandleFunc("/api/v1/namespaces/{namespace}/pods/{name}/log", func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		fmt.Fprint(w, s.logs[r.PathValue("name")])
	})
	srv := httptest.NewServer(mux)
	t.Cleanup(srv.Close)
	s.url = srv.URL
	return s
}

func respond(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body)
}

func refuse(w http.ResponseWriter, code int, reason metav1.StatusReason, text string) {
	respond(w, code, document{"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": text})
}

// list also serves a watch. That reports nothing further, because objects reach their final state when they are created.
func (s *apiServer) list(w http.ResponseWriter, r *http.Request, apiVersion, kind string) {
	query := r.URL.Query()
	if query.Has("watch") {
		w.Header().Set("Content-Type", "application/json")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
		return
	}
	byLabel, _ := labels.Parse(query.Get("labelSelector"))
	byField := fields.ParseSelectorOrDie(query.Get("fieldSelector"))
	s.mu.Lock()
	defer s.mu.Unlock()
	items := []*unstructured.Unstructured{}
	for key, obj := range s.objects {
		if path.Dir(key) == r.URL.Path && byLabel.Matches(labels.Set(obj.GetLabels())) && byField.Matches(fields.Set{"metadata.name": obj.GetName()}) {
			items = append(items, obj)
		}
	}
	respond(w, http.StatusOK, document{"apiVersion": apiVersion, "kind": kind + "List", "metadata": document{"resourceVersion": "1"}, "items": items})
}

func (s *apiServer) object(w http.ResponseWriter, r *http.Request) {
	key := r.URL.Path
	s.mu.Lock()
	old := s.objects[key]
	if r.Method == http.MethodDelete {
		delete(s.objects, key)
	}
	s.mu.Unlock()
	apply := r.Header.Get("Content-Type") == "application/apply-patch+yaml"
	switch {
	case old == nil && r.Method != http.MethodPost && !apply:
		refuse(w, http.StatusNotFound, metav1.StatusReasonNotFound, key+" not found")
		return
	case r.Method == http.MethodGet || r.Method == http.MethodDelete:
		respond(w, http.StatusOK, old)
		return
	}
	body, _ := io.ReadAll(r.Body)
	obj, err := updated(old, body, r.Method == http.MethodPatch && !apply)
	if err != nil {
		refuse(w, http.StatusUnprocessableEntity, metav1.StatusReasonInvalid, err.Error())
		return
	}
	if r.Method == http.MethodPost {
		key += "/" + obj.GetName()
	}
	if old == nil && obj.GetAnnotations()["helm.sh/hook"] != "" {
		s.runHook(obj, r.PathValue("namespace"))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if old == nil && s.objects[key] != nil {
		refuse(w, http.StatusConflict, metav1.StatusReasonAlreadyExists, key+" already exists")
		return
	}
	s.objects[key] = obj
	respond(w, http.StatusOK, obj)
}

// updated returns the object that results from a request's body.
func updated(old *unstructured.Unstructured, body []byte, patch bool) (*unstructured.Unstructured, error) {
	if patch {
		before, _ := json.Marshal(old)
		kind, err := scheme.Scheme.New(old.GroupVersionKind())
		if err == nil {
			body, err = strategicpatch.StrategicMergePatch(before, body, kind)
		}
		if err != nil {
			return nil, err
		}
	}
	typed, kind, err := scheme.Codecs.UniversalDeserializer().Decode(body, nil, nil)
	if err != nil {
		return nil, err
	}
	// Kubernetes sets the type of a claim template, whatever the request says.
	if set, ok := typed.(*appsv1.StatefulSet); ok {
		for i := range set.Spec.VolumeClaimTemplates {
			set.Spec.VolumeClaimTemplates[i].TypeMeta = claimType
		}
	}
	obj := new(unstructured.Unstructured)
	if obj.Object, err = runtime.DefaultUnstructuredConverter.ToUnstructured(typed); err != nil {
		return nil, err
	}
	obj.SetGroupVersionKind(*kind)
	for _, field := range immutableFields[kind.Kind] {
		if old != nil && !reflect.DeepEqual(old.Object["spec"].(document)[field], obj.Object["spec"].(document)[field]) {
			return nil, fmt.Errorf("%s %s: spec.%s is immutable", kind.Kind, obj.GetName(), field)
		}
	}
	return obj, nil
}

// runHook gives a Job or a Pod its final status.
func (s *apiServer) runHook(obj *unstructured.Unstructured, namespace string) {
	pod, ok := chartOutput{objects: []runtime.Object{s.typed(obj)}}.firstPod()
	if !ok {
		return
	}
	log, err := "", error(nil)
	completions, limited, _ := unstructured.NestedInt64(obj.Object, "spec", "completions")
	startsPod := !limited || completions > 0
	if s.run != nil && startsPod {
		log, err = s.run(pod.Spec)
	}
	phase, condition := "Succeeded", "Complete"
	if err != nil {
		phase, condition = "Failed", "Failed"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logs[obj.GetName()] = log
	if obj.GetKind() == "Pod" {
		obj.Object["status"] = document{"phase": phase}
		return
	}
	obj.Object["status"] = document{"conditions": []any{document{"type": condition, "status": "True"}}}
	s.objects["/api/v1/namespaces/"+namespace+"/pods/"+obj.GetName()] = &unstructured.Unstructured{Object: document{
		"apiVersion": "v1", "kind": "Pod",
		"metadata": document{"name": obj.GetName(), "labels": document{"job-name": obj.GetName()}},
		"spec":     document{"containers": []any{document{"name": pod.Spec.Containers[0].Name}}},
	}}
}

func (s *apiServer) typed(obj *unstructured.Unstructured) runtime.Object {
	text, _ := yaml.Marshal(obj)
	return decode(s.t, text)
}

// store adds objects of the core group to the namespace "locks", as a controller would.
func (s *apiServer) store(objects ...runtime.Object) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, typed := range objects {
		content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(typed)
		if err != nil {
			s.t.Fatal(err)
		}
		obj := &unstructured.Unstructured{Object: content}
		obj.SetAPIVersion("v1")
		obj.SetNamespace("locks")
		s.objects["/api/v1/namespaces/locks/"+strings.ToLower(obj.GetKind())+"s/"+obj.GetName()] = obj
	}
}

// live returns the stored objects.
func (s *apiServer) live() (out chartOutput) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		out.objects = append(out.objects, s.typed(s.objects[key]))
	}
	return out
}
