//go:build integration

package tests

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chart/loader"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
)

const chartDir = "helm/holdfast"

// helmRelease is the input of "helm install", or of "helm upgrade" if there are live objects.
type helmRelease struct {
	name, namespace string           // both default to "holdfast"
	values          string           // a values file
	live            []runtime.Object // what the templates can look up
	revision        int              // defaults to 1
}

const insecureValues = "settings: {insecure: true}"

// needsInsecure reports whether values choose neither TLS nor settings.insecure. The tests' helpers add that setting to them.
func needsInsecure(values string) bool {
	return !strings.Contains(values, "tls:") && !strings.Contains(strings.ToLower(values), "insecure")
}

// chartOutput is a rendered release.
type chartOutput struct {
	objects []runtime.Object // with the tests' pods
	hooks   []runtime.Object // those that run before a change
	after   []runtime.Object // the hooks that follow an install
	notes   string
}

// template validates the values against the schema and renders the chart's files.
func (r helmRelease) template(t testing.TB) (map[string]string, error) {
	t.Helper()
	chart, err := loader.Load(chartDir)
	if err != nil {
		t.Fatal(err)
	}
	values, err := chartutil.ReadValues([]byte(r.values))
	if err != nil {
		t.Fatal(err)
	}
	if needsInsecure(r.values) {
		settings, _ := values["settings"].(map[string]any)
		values["settings"] = chartutil.MergeTables(settings, map[string]any{"insecure": true})
	}
	options := chartutil.ReleaseOptions{
		Name: cmp.Or(r.name, "holdfast"), Namespace: cmp.Or(r.namespace, "holdfast"),
		IsInstall: r.live == nil, IsUpgrade: r.live != nil, Revision: cmp.Or(r.revision, 1),
	}
	all, err := chartutil.ToRenderValues(chart, values, options, chartutil.DefaultCapabilities)
	if err != nil {
		return nil, err
	}
	return engine.RenderWithClientProvider(chart, all, liveObjects{objects: r.live})
}

// render renders the release and decodes its objects strictly.
func (r helmRelease) render(t testing.TB) (out chartOutput) {
	t.Helper()
	files, err := r.template(t)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if path.Base(name) == "NOTES.txt" {
			out.notes = files[name]
			continue
		}
		for _, text := range regexp.MustCompile(`(?m)^---$`).Split(files[name], -1) {
			if strings.Contains(text, "helm.sh/hook: pre-") {
				out.hooks = append(out.hooks, decode(t, []byte(text)))
			} else if strings.Contains(text, "helm.sh/hook: post-") {
				out.after = append(out.after, decode(t, []byte(text)))
			} else if strings.TrimSpace(text) != "" {
				out.objects = append(out.objects, decode(t, []byte(text)))
			}
		}
	}
	return out
}

// liveObjects answers the templates' "lookup" in place of an API server.
type liveObjects struct {
	dynamic.NamespaceableResourceInterface
	objects         []runtime.Object
	kind, namespace string
}

func (l liveObjects) GetClientFor(_, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	l.kind = kind
	return l, true, nil
}

func (l liveObjects) Namespace(namespace string) dynamic.ResourceInterface {
	l.namespace = namespace
	return l
}

func (l liveObjects) Get(_ context.Context, name string, _ metav1.GetOptions, _ ...string) (*unstructured.Unstructured, error) {
	for _, obj := range l.objects {
		if m := obj.(metav1.Object); kindOf(obj) == l.kind && m.GetNamespace() == l.namespace && m.GetName() == name {
			content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(obj)
			return &unstructured.Unstructured{Object: content}, err
		}
	}
	return nil, apierrors.NewNotFound(schema.GroupResource{Resource: l.kind}, name)
}

func (l liveObjects) List(context.Context, metav1.ListOptions) (*unstructured.UnstructuredList, error) {
	return new(unstructured.UnstructuredList), nil // the templates only test whether they can list
}

func kindOf(obj runtime.Object) string { return obj.GetObjectKind().GroupVersionKind().Kind }

// allOf returns the objects of type T.
func allOf[T runtime.Object](objects []runtime.Object) (list []T) {
	for _, obj := range objects {
		if obj, ok := obj.(T); ok {
			list = append(list, obj)
		}
	}
	return list
}

// oneOf returns the only object of type T.
func oneOf[T runtime.Object](t testing.TB, objects []runtime.Object) T {
	t.Helper()
	list := allOf[T](objects)
	if len(list) != 1 {
		t.Fatalf("%d objects of type %T, want one", len(list), list)
	}
	return list[0]
}

func (o chartOutput) set(t testing.TB) *appsv1.StatefulSet {
	t.Helper()
	return oneOf[*appsv1.StatefulSet](t, o.objects)
}

// policy returns the nodes' network policy.
func (o chartOutput) policy(t testing.TB) *networkingv1.NetworkPolicy {
	t.Helper()
	return oneOf[*networkingv1.NetworkPolicy](t, slices.DeleteFunc(slices.Clone(o.objects), func(obj runtime.Object) bool {
		return obj.(metav1.Object).GetName() != o.set(t).Name
	}))
}

// nodePods returns the pods of a set. Those with an ordinal below ready are ready.
func nodePods(set *appsv1.StatefulSet, ready int) (pods []runtime.Object) {
	for i := range int(*set.Spec.Replicas) {
		condition := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse}
		if i < ready {
			condition.Status = corev1.ConditionTrue
		}
		pods = append(pods, &corev1.Pod{
			TypeMeta:   metav1.TypeMeta{Kind: "Pod"},
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(set.Name, "-", i), Namespace: set.Namespace},
			Spec:       set.Spec.Template.Spec,
			Status:     corev1.PodStatus{Conditions: []corev1.PodCondition{condition}},
		})
	}
	return pods
}

// pods returns the template of every pod that the release runs, by the kind of its owner. The exceptions are
// "check", the first hook, "leader", the hook after an install, and "voters", the second test.
func (o chartOutput) pods() map[string]corev1.PodTemplateSpec {
	pods := map[string]corev1.PodTemplateSpec{}
	if jobs := allOf[*batchv1.Job](o.hooks); len(jobs) > 0 {
		pods["check"] = jobs[0].Spec.Template
	}
	for _, job := range allOf[*batchv1.Job](o.after) {
		pods["leader"] = job.Spec.Template
	}
	for _, obj := range o.objects {
		switch obj := obj.(type) {
		case *appsv1.StatefulSet:
			pods[obj.Kind] = obj.Spec.Template
		case *appsv1.Deployment:
			pods[obj.Kind] = obj.Spec.Template
		case *batchv1.CronJob:
			pods[obj.Kind] = obj.Spec.JobTemplate.Spec.Template
		case *batchv1.Job:
			pods[obj.Kind] = obj.Spec.Template
		case *corev1.Pod:
			key := obj.Kind
			if strings.HasSuffix(obj.Name, "-test-voters") {
				key = "voters"
			}
			pods[key] = corev1.PodTemplateSpec{ObjectMeta: obj.ObjectMeta, Spec: obj.Spec}
		}
	}
	return pods
}

// firstPod returns one of pods, if there is any.
func (o chartOutput) firstPod() (corev1.PodTemplateSpec, bool) {
	for _, pod := range o.pods() {
		return pod, true
	}
	return corev1.PodTemplateSpec{}, false
}

// envMap indexes NAME=VALUE pairs by name.
func envMap(pairs []string) map[string]string {
	env := map[string]string{}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		env[name] = value
	}
	return env
}
