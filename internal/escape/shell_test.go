package escape

import (
	"os/exec"
	"strings"
	"testing"
)

func TestShellWordReachesTheCommandUnchanged(t *testing.T) {
	texts := []string{
		"jobs/a-1", "", "billing/run #1 (ü)", "two  spaces ", "-rf", "=ls", "%self", "~", "*", "{a,b}", "!!", "$(echo x)`echo y`$HOME",
		`it's "quoted"`, `a\`, `\'; echo x; '`, "a\nb", "\t\r\x1b[2J", "-\x01" + "7%s", "\u202eabc\u00a0", "\xff\xc3", "e" + strings.Repeat("\u0301", 9),
	}
	script := `printf '%s\0'`
	for _, text := range texts {
		word := ShellWord(text)
		if Text(word) != word {
			t.Errorf("%q would be displayed as %s", word, Text(word))
		}
		script += " " + word
	}

	want := strings.Join(texts, "\x00") + "\x00"
	for _, shell := range []string{"sh", "bash", "zsh", "fish"} {
		t.Run(shell, func(t *testing.T) {
			if _, err := exec.LookPath(shell); err != nil {
				t.Skip(err)
			}
			cmd := exec.Command(shell, "-c", script)
			cmd.Env = append(cmd.Environ(), "HOME="+t.TempDir(), "LC_ALL=C.UTF-8")
			got, err := cmd.Output()
			if err != nil || string(got) != want {
				t.Errorf("got  %q\nwant %q\nerror: %v", got, want, err)
			}
		})
	}

	if word := ShellWord("jobs/a-1"); word != "jobs/a-1" {
		t.Errorf("a plain word is quoted: %s", word)
	}
}
