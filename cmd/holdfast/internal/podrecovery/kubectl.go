package podrecovery

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recoverycli"
)

// kubernetes is one namespace of a Kubernetes cluster. It is safe for concurrent use.
type kubernetes interface {
	statefulSet(ctx context.Context, name string) (statefulSet, error)
	// inventory leaves the StatefulSet out.
	inventory(ctx context.Context) (inventory, error)
	// allows takes the arguments of "kubectl auth can-i".
	allows(ctx context.Context, action string) (bool, error)
	secret(ctx context.Context, name string) (map[string][]byte, error)

	patch(ctx context.Context, name string, ops []patchOp) (statefulSet, error)
	create(ctx context.Context, kind string, meta metadata, spec any) (metadata, error)
	// deletePod does not wait. It succeeds if the pod is gone, and leaves a successor with another revision alone.
	deletePod(ctx context.Context, p metadata, force bool) error
	// deleteLabeled deletes all pods that have a label, by force.
	deleteLabeled(ctx context.Context, key, value string) error

	// exec runs holdfast in a pod. It returns the standard output even if the command fails.
	exec(ctx context.Context, pod string, stdin io.Reader, args ...string) ([]byte, error)
	// forward returns a local address that leads to a pod's admin port, until stop is called.
	forward(ctx context.Context, pod string) (addr string, stop func(), err error)
}

// patchOp is one operation of a JSON patch.
type patchOp struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	Value any    `json:"value,omitempty"`
}

const (
	program = "/holdfast" // in the image

	// Flux takes over the fields of kubectl's own managers, and removes those that Git lacks.
	fieldManager = "--field-manager=holdfast-recover-pods"

	// requestTimeout leaves time for a credential plugin to sign the operator in.
	requestTimeout = time.Minute
)

// kubectl implements kubernetes with the operator's program, kubeconfig and credential plugins.
type kubectl struct {
	target
	environ []string
}

func (k kubectl) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "kubectl", append([]string{"--context=" + k.context, "--namespace=" + k.namespace}, args...)...)
	cmd.Env = append(slices.Clone(k.environ), "KUBERC=off") // a preference could make a deletion ask for consent
	cmd.WaitDelay = time.Second                             // a credential plugin can keep the pipes open
	return cmd
}

func (k kubectl) run(ctx context.Context, stdin io.Reader, args ...string) ([]byte, error) {
	cmd := k.command(ctx, args...)
	cmd.Stdin = stdin
	out, err := recoverycli.Output(cmd)
	if err != nil {
		return out, fmt.Errorf("kubectl %s: %w", args[0], cmp.Or(ctx.Err(), err))
	}
	return out, nil
}

// request sends body on the standard input, and decodes the output into result. Either may be nil.
func (k kubectl) request(ctx context.Context, body, result any, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	input, err := json.Marshal(body)
	if err != nil {
		return err
	}
	out, err := k.run(ctx, bytes.NewReader(input), args...)
	if err != nil || result == nil {
		return err
	}
	if err := json.Unmarshal(out, result); err != nil {
		return fmt.Errorf("read the output of kubectl %s: %w", args[0], err)
	}
	return nil
}

func (k kubectl) statefulSet(ctx context.Context, name string) (set statefulSet, err error) {
	err = k.request(ctx, nil, &set, "get", "statefulsets.apps/"+name, "-o=json")
	return set, err
}

func (k kubectl) inventory(ctx context.Context) (inventory, error) {
	inv := inventory{pods: map[string]pod{}, claims: map[string]claim{}, machines: map[string]machine{}}
	var list struct{ Items []json.RawMessage }
	if err := k.request(ctx, nil, &list, "get", "pods,persistentvolumeclaims,nodes", "-o=json"); err != nil {
		return inv, err
	}

	for _, item := range list.Items {
		var object struct{ Kind string }
		err := json.Unmarshal(item, &object)
		switch object.Kind {
		case "Pod":
			err = decodeInto(inv.pods, item)
		case "PersistentVolumeClaim":
			err = decodeInto(inv.claims, item)
		case "Node":
			err = decodeInto(inv.machines, item)
		}
		if err != nil {
			return inv, fmt.Errorf("read the output of kubectl get: %w", err)
		}
	}
	return inv, nil
}

func decodeInto[T interface{ name() string }](byName map[string]T, item []byte) error {
	var object T
	err := json.Unmarshal(item, &object)
	byName[object.name()] = object
	return err
}

func (k kubectl) allows(ctx context.Context, action string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	out, err := k.run(ctx, nil, strings.Fields("auth can-i "+action)...)
	if bytes.HasPrefix(out, []byte("no")) {
		return false, nil
	}
	return err == nil, err
}

func (k kubectl) secret(ctx context.Context, name string) (map[string][]byte, error) {
	var secret struct{ Data map[string][]byte }
	err := k.request(ctx, nil, &secret, "get", "secret/"+name, "-o=json")
	return secret.Data, err
}

// patch uses the standard input, which keeps the nodes' environment out of process listings.
func (k kubectl) patch(ctx context.Context, name string, ops []patchOp) (set statefulSet, err error) {
	err = k.request(ctx, ops, &set, "patch", "statefulsets.apps/"+name, "--type=json", "--patch-file=/dev/stdin", fieldManager, "-o=json")
	return set, err
}

func (k kubectl) create(ctx context.Context, kind string, meta metadata, spec any) (metadata, error) {
	object := map[string]any{"apiVersion": "v1", "kind": kind, "metadata": meta, "spec": spec}
	var created struct{ Metadata metadata }
	// The validation would download the API's schema.
	err := k.request(ctx, object, &created, "create", "--filename=-", "--validate=false", fieldManager, "-o=json")
	return created.Metadata, err
}

// deletePod selects the pod by its labels too, because kubectl has no flag for a precondition. They include the revision.
func (k kubectl) deletePod(ctx context.Context, p metadata, force bool) error {
	var labels []string
	for key, value := range p.Labels {
		labels = append(labels, key+"="+value)
	}
	return k.request(ctx, nil, nil, "delete", "pods", "--field-selector=metadata.name="+p.Name, "--selector="+strings.Join(labels, ","),
		"--ignore-not-found", "--wait=false", fmt.Sprint("--force=", force))
}

func (k kubectl) deleteLabeled(ctx context.Context, key, value string) error {
	return k.request(ctx, nil, nil, "delete", "pods", "--selector="+key+"="+value, "--ignore-not-found", "--wait=false", "--force")
}

func (k kubectl) exec(ctx context.Context, pod string, stdin io.Reader, args ...string) ([]byte, error) {
	call := []string{"exec", pod, "--container=" + containerName, fmt.Sprint("--stdin=", stdin != nil), "--", program}
	return k.run(ctx, stdin, append(call, args...)...)
}

var forwardedAddr = regexp.MustCompile(`127\.0\.0\.1:\d+`)

func (k kubectl) forward(ctx context.Context, pod string) (string, func(), error) {
	ctx, cancel := context.WithCancel(ctx)
	var stderr strings.Builder
	cmd := k.command(ctx, "port-forward", "--address=127.0.0.1", "pod/"+pod, ":admin")
	cmd.Stderr = &stderr
	stop := func() {
		cancel()
		_ = cmd.Wait() // it was killed
	}

	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		stop()
		return "", nil, err
	}

	giveUp := time.AfterFunc(requestTimeout, cancel)
	defer giveUp.Stop()
	line, _ := bufio.NewReader(stdout).ReadString('\n') // it ends early if kubectl fails
	addr := forwardedAddr.FindString(line)
	if addr == "" {
		stop()
		return "", nil, fmt.Errorf("kubectl port-forward: %s", cmp.Or(strings.TrimSpace(stderr.String()), "no answer"))
	}
	return addr, stop, nil
}
