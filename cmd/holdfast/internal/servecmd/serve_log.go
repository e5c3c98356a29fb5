package servecmd

import (
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/logging"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// jsonMessageLog returns the logger for a server's own messages, such as a fatal error, or nil unless its log is JSON.
// The error may have ended the loading of the settings, so it reads the format's flag and variable again.
func jsonMessageLog(env *cli.Env, loaded logging.Options) *slog.Logger {
	given := logging.Options{Format: loaded.Format}
	table := settings.New()
	given.DeclareFormat(table)

	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SetNormalizeFunc(cli.NormalizeFlag)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	flags.Usage = func() {}
	table.Bind(flags)
	_ = flags.Parse(env.Args) // the command itself reports an invalid format
	_ = table.Load(settings.Sources{Environ: env.Environ})

	if given.Format != "json" {
		return nil
	}
	return given.New(env.Err, env.InJournal())
}
