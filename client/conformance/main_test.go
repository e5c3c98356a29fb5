//go:build linux

package conformance

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/conformance/internal/caller"
	"github.com/holdfast-lock/holdfast/client/conformance/internal/commands"
	"github.com/holdfast-lock/holdfast/client/conformance/internal/faulty"
	"github.com/holdfast-lock/holdfast/client/conformance/internal/goclient"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

var (
	adapterFlag = flag.String("adapter", "", "shell `command` that starts the adapter to test, instead of the Go client's")
	slowFlag    = flag.Bool("slow", false, "also run the cases that take over four minutes")
	casesFlag   = flag.Uint("cases", 20, "the `number` of cases that run at once; lower it for an adapter whose start takes much CPU time")
)

// roleVariable makes the test binary act as one of the programs that the tests start.
const roleVariable = "CONFORMANCE_ROLE"

// integration is set by the build tag of that name.
var integration bool

// requested reports whether to run the suite. A plain "go test ./..." must not, because it needs other languages'
// tools. The suite still compiles without the tag, because the authors of other clients run it with only -adapter.
func requested() bool {
	flag.Parse()
	benchmarks := flag.Lookup("test.bench").Value.String() != ""
	return integration || *adapterFlag != "" || benchmarks
}

func TestMain(m *testing.M) {
	var err error
	switch role := os.Getenv(roleVariable); role {
	case "":
		if requested() {
			os.Exit(clustertest.Main(m))
		}
		fmt.Println("no test ran: the suite needs -adapter, or the build tag integration")
	case "adapter":
		err = adapter.Serve(os.Stdin, os.Stdout, new(goclient.Adapter).Handle)
	case "faulty":
		err = adapter.Serve(os.Stdin, os.Stdout, (&faulty.Client{Fault: os.Args[1]}).Handle)
	case "lock":
		err = adapter.Serve(os.Stdin, os.Stdout, (&commands.Lock{Binary: os.Args[1]}).Handle)
	case "gateway":
		err = adapter.Serve(os.Stdin, os.Stdout, (&commands.Gateway{Binary: os.Args[1]}).Handle)
	case "caller":
		err = caller.Main(os.Args[1:], caller.Native)
	case "http-caller":
		err = caller.Main(os.Args[1:], caller.HTTP)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// self returns the shell command that starts the test binary in the given role.
func self(t testing.TB, role string) string {
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%s=%s exec %s", roleVariable, role, quote(path))
}

// quote returns the words as a part of a shell command.
func quote(words ...string) string {
	var quoted []string
	for _, word := range words {
		quoted = append(quoted, "'"+strings.ReplaceAll(word, "'", `'\''`)+"'")
	}
	return strings.Join(quoted, " ")
}

// A testCase checks one rule. Its name is "rule:situation".
type testCase struct {
	name string
	run  func(*trial)
}

func (tc testCase) rule() string {
	rule, _, _ := strings.Cut(tc.name, ":")
	return rule
}

// allCases returns the cases, with those that take longest first.
func allCases() []testCase {
	return slices.Concat(dnsCases, clusterCases, fleetCases, failoverCases, overdueCases, leaseCases, minimumCases, lifecycleCases,
		outageCases, onceCases, toldCases, jobCases, maximumCases, deadlineCases, outcomeCases, attemptCases, memberCases, connectCases, identityCases,
		featureCases, tokenCases, enclosingCases, fileCases, frameCases)
}

// caseSlots limits the number of adapters that run at once. Cases mostly wait, so -parallel would be too low.
var caseSlots = sync.OnceValue(func() chan struct{} { return make(chan struct{}, max(*casesFlag, 1)) })

// concurrently runs one subtest per name, each in one of the slots.
func concurrently(t *testing.T, slots chan struct{}, names []string, run func(t *testing.T, i int)) {
	var wg sync.WaitGroup
	for i, name := range names {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			t.Run(name, func(t *testing.T) { run(t, i) })
		})
	}
	wg.Wait()
}

// runCases requires an adapter to pass the cases.
func runCases(t *testing.T, command string, cases []testCase) {
	var names []string
	for _, tc := range cases {
		names = append(names, tc.name)
	}
	concurrently(t, caseSlots(), names, func(t *testing.T, i int) {
		if f := try(t, command, cases[i]); f != nil {
			t.Fatalf("%s\n\nRule (wire/PROTOCOL.md, section 15): %s\n\n%s", f.message, readRules(t)[cases[i].rule()], f.transcript)
		}
	})
}

func TestConformance(t *testing.T) {
	t.Parallel()
	command := *adapterFlag
	if command == "" {
		command = self(t, "adapter")
	}
	runCases(t, command, allCases())
}

// ownTest marks a test that does not concern a client given with -adapter.
func ownTest(t *testing.T) {
	if *adapterFlag != "" {
		t.Skip("-adapter runs only TestConformance and TestJobs")
	}
}
