package podrecovery

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

const unprotected = "warning: reserve the machine of h-0"

// failAdmission makes a number of requests for pods fail, beginning with the first for a placeholder. It returns a function
// that ends the outage.
func failAdmission(f *fake, requests int) (end func()) {
	admit := f.admit
	hasBegun := false
	f.admit = func(p pod) error {
		hasBegun = hasBegun || isPlaceholder(p)
		if hasBegun && requests > 0 {
			requests--
			return errors.New("failed calling webhook")
		}
		return admit(p)
	}
	return func() { f.admit = admit }
}

// An empty pod waits for the survivor's machine, so a start without the placeholder is in vain.
func TestAdmissionFailsAtTheStart(t *testing.T) {
	const leftStopped = "reserve the machine of h-0.*webhook.*The nodes are stopped.*exit [1-9]"
	for name, prepare := range map[string]func(*fake){
		"no policy":       oneEmptyPod,
		"required label":  managed(func(*podSpec) {}),
		"policy by label": selectedByLabel,
	} {
		for requests := 1; requests <= 13; requests++ { // the placeholder and the worker have at most six attempts each
			t.Run(fmt.Sprint(name, " ", requests), func(t *testing.T) {
				withLostMachines(t, func(f *fake) {
					prepare(f)
					endOutage := failAdmission(f, requests)
					out := f.run(lost, leftStopped+"|"+recovered)
					if strings.Contains(out, unprotected) {
						f.Fatalf("started without the placeholder:\n%s", out)
					}
					f.checkNoIdlePods()

					endOutage()
					f.run(lost, recovered)
					checkRecovered(f)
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
			"raise it by one pod, and do not delete the placeholder.*"+recovered)
	})
}
