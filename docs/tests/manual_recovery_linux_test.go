package tests

import (
	"os/exec"
	"strings"
	"testing"
)

// TestSurvivorsDataDirCheck runs the check that keeps a survivor from starting without the pause of its recovery.
func TestSurvivorsDataDirCheck(t *testing.T) {
	t.Parallel()
	steps := sectionOf(read(t, "docs/manual-recovery.md"), "Recover from a survivor")
	check := matches(`sudo (grep .*) /etc/holdfast/holdfast.yaml`, steps)[0]

	for settings, wantPass := range map[string]bool{
		"data-dir: /var/lib/holdfast/recovered\n":                          true,
		"data-dir: /var/lib/holdfast/recovered\r\n":                        true,
		`data-dir:  "/var/lib/holdfast/recovered/"`:                        true,
		"data-dir: /var/lib/holdfast/recovered # was /var/lib/holdfast":    true,
		"data-dir: /var/lib/holdfast/recovered/..\n":                       false,
		"data-dir: /var/lib/holdfast/recovered.\n":                         false,
		"data-dir: /var/lib/holdfast/recovered#2\n":                        false,
		"data-dir: ./var/lib/holdfast/recovered\n":                         false,
		"data-dir: # /var/lib/holdfast/recovered\n  /var/lib/holdfast\n":   false,
		"data-dir: /var/lib/holdfast\n":                                    false,
		"data-dir: /var/lib/holdfast/recovered2\n":                         false,
		"data-dir: /var/lib/holdfast/recovered-2\n":                        false,
		"data-dir: /var/lib/holdfast/recovered/recovered\n":                false,
		"data-dir: /mnt/var/lib/holdfast/recovered\n":                      false,
		"# data-dir: /var/lib/holdfast/recovered\n":                        false,
		"data-dir: /var/lib/holdfast # or /var/lib/holdfast/recovered\n":   false,
		"data-dir: /var/lib/holdfast/kept # /var/lib/holdfast/recovered\n": false,
	} {
		cmd := exec.Command("sh", "-c", check)
		cmd.Stdin = strings.NewReader(settings)
		out, err := cmd.CombinedOutput()
		if passed := err == nil; passed != wantPass {
			t.Errorf("%s on %q: passed is %v, want %v; output: %s", check, settings, passed, wantPass, out)
		}
	}
}
