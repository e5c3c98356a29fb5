package podrecovery

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

const unprotected = "warning: reserve the machine of h-0"

// An outage of admission is measured in requests for pods. The first request for a placeholder has the number 0.
type outage struct{ start, length int }

// failAdmission returns a function that ends the outage.
func failAdmission(f *fake, o outage) (end func()) {
	admit := f.admit
	requests := 0
	f.admit = func(p pod) error {
		if requests == 0 && !isPlaceholder(p) {
			return admit(p)
		}
		number := requests
		requests++
		if o.start <= number && number < o.start+o.length {
			return errors.New("failed calling webhook")
		}
		return admit(p)
	}
	return func() { f.admit = admit }
}

// recoverThrough checks that the nodes either start beside a placeholder, or stay stopped until a repeat.
func recoverThrough(f *fake, o outage) {
	const leftStopped = "reserve the machine of h-0.*webhook.*The nodes are stopped.*exit [1-9]"
	endOutage := failAdmission(f, o)
	out := f.run(lost, leftStopped+"|"+recovered)
	if strings.Contains(out, unprotected) {
		f.Fatalf("started without the placeholder:\n%s", out)
	}
	f.checkNoIdlePods()

	endOutage()
	f.run(lost, recovered)
	checkRecovered(f)
}

// forbidLargePlaceholders fails the test if a placeholder of a node's size is admitted.
func forbidLargePlaceholders(f *fake) {
	admit := f.admit
	f.admit = func(p pod) error {
		err := admit(p)
		if err == nil && isPlaceholder(p) && requestsCPU("1")(p) {
			f.Error("the placeholder takes the survivor's room")
		}
		return err
	}
}

// An empty pod waits for the survivor's machine, so a start without the placeholder is in vain.
func TestAdmissionFailsAtTheStart(t *testing.T) {
	for name, prepare := range map[string]func(*fake){
		"no policy":       oneEmptyPod,
		"required label":  managed(func(*podSpec) {}),
		"policy by label": selectedByLabel,
		"minimum size": func(f *fake) {
			oneEmptyPod(f)
			denying(requestsCPU("0"))(f)
		},
	} {
		for length := range 14 { // the placeholder and the worker have at most six attempts each
			t.Run(fmt.Sprint(name, " ", length), func(t *testing.T) {
				withLostMachines(t, func(f *fake) {
					prepare(f)
					forbidLargePlaceholders(f)
					recoverThrough(f, outage{0, length})
				})
			})
		}
	}
}

// Under such a limit range, only the last attempt of a round can succeed, and none of the first round.
func TestAdmissionFailsWhereOnlyANodesSizeIsAllowed(t *testing.T) {
	for start := range 9 { // three attempts each for the first round, the worker and the second round
		for _, length := range []int{1, 3, 4, 6, 20} {
			t.Run(fmt.Sprint(start, " ", length), func(t *testing.T) {
				withLostMachines(t, func(f *fake) {
					oneEmptyPod(f)
					denying(func(p pod) bool { return !requestsCPU("1")(p) })(f)
					recoverThrough(f, outage{start, length})
				})
			})
		}
	}
}

// placeholderDenied lets an empty pod take the survivor's machine, unless the scheduler has another.
func placeholderDenied(f *fake) {
	oneEmptyPod(f)
	denying(isPlaceholder)(f)
}

func withSpareMachine(f *fake) {
	placeholderDenied(f)
	f.setMachine("a-spare", "True") // the scheduler tries it first
}

func TestPlaceholderIsDeniedForGood(t *testing.T) {
	const want = unprotected + ".*" + recovered
	runVariants(t, map[string]variant{
		"no empty pod":  {lost, want, denying(isPlaceholder)},
		"spare machine": {lost, want, withSpareMachine},
		"autoscaler": {lost, want, func(f *fake) {
			placeholderDenied(f)
			f.disk("h-0").machine = ""
			f.at("Recover?", func() { f.nextMachine = "m9" })
		}},
		"rebuild": {fromZero, want, noVolume(func(f *fake) {
			withSpareMachine(f)
			f.beforeChange = func(what string) {
				if strings.Contains(what, placeholderRole) {
					f.setMachine("a-new", "True")
					f.setMachine("a-newer", "True")
				}
			}
		})},
		"lost answers": {lost, want, func(f *fake) {
			oneEmptyPod(f)
			f.losesAnswer = isPlaceholder
		}},
		"lost answers under a quota": {lost, want, func(f *fake) {
			oneEmptyPod(f)
			f.losesAnswer = isPlaceholder
			f.maxPods = 3
		}},
	}, func(f *fake) {
		if len(f.formed) != 1 {
			f.Errorf("clusters %q have formed", f.formed)
		}
	})

	forEachInterruption(t, withSpareMachine, lost, func(f *fake) {
		f.run(lost, recovered)
		f.checkNoIdlePods()
		checkRecovered(f)
	})
}

// The quota has room for the three nodes, of which the controller creates the survivor last.
func TestPlaceholderTakesTheSurvivorsQuota(t *testing.T) {
	withLostMachines(t, func(f *fake) {
		f.at("Recover?", func() {
			f.uncreatable = "h-0"
			time.AfterFunc(2*reportInterval, func() {
				f.mu.Lock()
				defer f.mu.Unlock()
				f.uncreatable = ""
			})
		})
		f.run(lost, `waiting for h-0: .*no pod \(if "kubectl --context c -n ns describe statefulset/h" shows an exceeded quota, `+
			`raise it by one pod, and wake the controller with "kubectl --context c -n ns annotate statefulset/h --overwrite `+
			`holdfast/retry=\$\(date \+%s\)"; do not delete the placeholder.*`+recovered)
	})
}
