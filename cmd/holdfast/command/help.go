package command

import "github.com/spf13/cobra"

func helpConfiguration() *cobra.Command {
	return &cobra.Command{
		Use:   "configuration",
		Short: "Flags, environment variables and the configuration file",
		Long: `Every setting of "holdfast serve" can be set by a flag, an environment variable
or a key in a YAML file:

  flag         --node-id n1
  environment  HOLDFAST_NODE_ID=n1
  file         node-id: n1

Flags override the environment, which overrides the file, which overrides the
defaults. Name the file with --config or HOLDFAST_CONFIG. Lists are
comma-separated. In the file, a list may also be a YAML sequence or mapping:

  peers:
    n1: 10.0.0.1:7421
    n2: 10.0.0.2:7421
    n3: 10.0.0.3:7421

A duration without a unit is in seconds, an address without a port has the
default port, and a leading ~ in a path is the home directory. Keys may be
written as node_id, and choices in upper case. Files may be UTF-8 or UTF-16.

An unknown key in the file is an error. So is a HOLDFAST_* variable that is a
likely misspelling of a setting; "holdfast serve" warns about other unknown
variables, except those that "holdfast lock" sets for its command and those that
Kubernetes injects for services (such as HOLDFAST_SERVICE_HOST). Client commands
only warn, and only about a likely misspelling. An empty variable is unset.

"holdfast serve --check-config" validates the configuration and exits. The exit
code is 78 if it is invalid. Like a starting node, it warns if a listener cannot
be reached at its listed or advertised address.
`,
	}
}
