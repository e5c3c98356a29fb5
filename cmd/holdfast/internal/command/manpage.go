package command

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// manPage is holdfast(1) in the man(7) format. It has the same content as the Markdown reference.
type manPage struct{ bytes.Buffer }

// renderManPage renders the page. It has no date, so that a build is reproducible.
func renderManPage(env *cli.Env, root *cobra.Command) []byte {
	var p manPage
	fmt.Fprintf(&p, ".TH HOLDFAST 1 \"\" \"holdfast %s\" \"User Commands\"\n", env.Version)
	p.WriteString(".nr HY 0\n.nh\n.ad l\n") // .EE and .SH restore hyphenation from HY
	p.WriteString(".SH NAME\nholdfast \\- replicated lock service with leases and fencing tokens\n")
	p.WriteString(".SH SYNOPSIS\n.B holdfast\n.I COMMAND\n.RI [ FLAG ...]\n.RI [ ARGUMENT ...]\n.SH DESCRIPTION\n")
	p.help(root.Long)
	commands := documentedCommands(root)
	p.WriteString(".SH OVERVIEW\n")
	for _, cmd := range commands {
		p.item(bold(cmd.CommandPath()), cmd.Short)
	}
	p.WriteString(".SH COMMANDS\n")
	for _, cmd := range commands {
		p.command(cmd, env.Tables()[cmd])
		for _, topic := range topicsOf(cmd) {
			fmt.Fprintf(&p, ".SS %s\n", roff(root.Name()+" help "+topic.Name()))
			p.help(topic.Long)
		}
	}
	p.WriteString(".SH CONFIGURATION\n")
	p.help(helpConfiguration().Long)
	p.WriteString(".SH EXIT STATUS\n")
	for _, c := range exitCodes {
		p.item(bold(fmt.Sprint(c.code)), c.meaning)
	}
	p.help(lockExitCodes)
	p.WriteString(".SH FILES\n")
	p.item(bold("/etc/holdfast/holdfast.yaml"), "The configuration of holdfast.service. Upgrades never change it.")
	p.item(bold("/usr/share/holdfast/holdfast.yaml"), "The example from which the Debian package creates it.")
	p.item(bold("/var/lib/holdfast"), "The data directory of holdfast.service. Any other must be listed in its ReadWritePaths=.")
	p.WriteString(".SH SEE ALSO\n")
	p.help("The manual, which starts at /usr/share/doc/holdfast/README.md.")
	return p.Bytes()
}

func (p *manPage) command(cmd *cobra.Command, tables []*settings.Table) {
	fmt.Fprintf(p, ".SS %s\n", roff(cmd.Parent().CommandPath()+" "+cmd.Use))
	if cmd.Long == "" {
		p.help(cmd.Short + ".")
	}
	p.help(cmd.Long)
	if cmd.Example != "" {
		p.help("Examples:\n" + cmd.Example)
	}
	for _, t := range tables {
		p.flags(t)
	}
}

func (p *manPage) flags(table *settings.Table) {
	group := ""
	for _, s := range table.Rows() {
		if s.Group != group && s.Group != "" {
			p.help(s.Group + ":")
		}
		group = s.Group
		term := bold("--" + s.Name)
		text := s.Usage + "."
		if s.Short != "" {
			term = bold("-"+s.Short) + ", " + term
		}
		if s.Kind != "bool" {
			term += ` \fI` + roff(s.Kind) + `\fR`
		}
		if s.Default != "" {
			text += " Default: " + s.Default + "."
		}
		if !table.Local() {
			text += " Environment: " + s.Env() + "."
		}
		p.item(term, text)
	}
}

// item writes a term, which is already formatted, and its description. A long list may break at a comma.
func (p *manPage) item(term, text string) {
	fmt.Fprintf(p, ".TP\n%s\n%s\n", term, strings.ReplaceAll(roff(text), ",", `,\:`))
}

// help writes a help text. Its paragraphs are refilled, and its indented lines are kept as they are.
func (p *manPage) help(text string) {
	for paragraph := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n\n") {
		if paragraph == "" {
			continue
		}
		p.WriteString(".PP\n")
		verbatim := false
		for line := range strings.SplitSeq(paragraph, "\n") {
			switch indented := strings.HasPrefix(line, " "); {
			case indented && !verbatim:
				p.WriteString(".EX\n")
			case !indented && verbatim:
				p.WriteString(".EE\n")
			}
			verbatim = strings.HasPrefix(line, " ")
			p.WriteString(roff(line) + "\n")
		}
		if verbatim {
			p.WriteString(".EE\n")
		}
	}
}

// roffEscapes keep the characters that troff would interpret or replace with typographic ones, so that
// examples can be pasted into a shell.
var roffEscapes = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, `"`, `\(dq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`, "\n.", "\n\\&.")

func roff(text string) string { return roffEscapes.Replace("\n" + text)[1:] }

func bold(text string) string { return `\fB` + roff(text) + `\fR` }
