package command

import (
	"strings"
	"testing"
)

func TestManPageHasEveryCommandAndFlag(t *testing.T) {
	env, root := newTree()
	page := string(renderManPage(env, root))
	for _, cmd := range documentedCommands(root) {
		_, section, ok := strings.Cut(page, "\n.SS "+roff(cmd.Parent().CommandPath()+" "+cmd.Use)+"\n")
		if !ok {
			t.Errorf("%s is missing", cmd.CommandPath())
		}
		section, _, _ = strings.Cut(section, "\n.S")
		for _, s := range settingsOf(env, cmd) {
			if !strings.Contains(section, bold("--"+s.Name)) {
				t.Errorf("%s lacks --%s", cmd.CommandPath(), s.Name)
			}
		}
	}
}

func TestRoffKeepsTextLiteral(t *testing.T) {
	if got, want := roff(".so x\n'a' \\\n./job -x ~"), `\&.so x`+"\n"+`\(aqa\(aq \e`+"\n"+`\&./job \-x \(ti`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
