package recovery

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// askingSite shows each question as a terminal does, with the answer.
type askingSite struct{ *fakeSite }

func (s askingSite) Confirm(question string) error {
	s.Say("%s [yes/no] yes", question)
	return nil
}

// TestManualSamples compares the output that docs/recovery.md shows with that of three simulated hosts, of which n3 is off.
func TestManualSamples(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/recovery.md")
	if err != nil {
		t.Fatal(err)
	}
	const shortLease = 255 * time.Second

	for heading, rebuilds := range map[string]bool{"Recover from one survivor": false, "Rebuild from a backup": true} {
		s := newSite(t, 3)
		s.now = time.Date(2027, 1, 9, 17, 40, 0, 0, time.UTC)
		s.edit("n1", "", func(d *Data) {
			d.Locks = 12
			d.LastWrite = s.now.Add(-5 * time.Minute)
			d.LongestLease = shortLease
		})
		s.wipe("n2")
		s.turnOff("n3")

		last := backups("n1", "old", 90, s.now.Add(-40*time.Minute))
		last[0].File = "locks.tar"
		last[0].Locks = 9
		last[0].LongestLeaseMS = 255e3
		r := Request{Lost: []string{"n2", "n3"}, Backups: last}
		if rebuilds {
			s.wipe("n1")
			r = Request{Lost: []string{"n1", "n2", "n3"}, FromBackup: &last[0]}
		}
		if err := Run(OnHosts(askingSite{s}), r); err != nil {
			t.Fatal(err)
		}
		output := strings.ReplaceAll(s.output.String(), base, "/var/lib/holdfast")

		_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		samples := regexp.MustCompile("(?s)```text\n(.*?)```").FindAllStringSubmatch(section, -1)
		if len(samples) == 0 {
			t.Errorf("%q shows no output, which is:\n%s", heading, output)
		}
		for _, sample := range samples {
			for part := range strings.SplitSeq(sample[1], "...\n") {
				if !strings.Contains(output, part) {
					t.Errorf("%q shows:\n%swhich is not in:\n%s", heading, part, output)
				}
			}
		}
	}
}
