// Command kubectl is the Kubernetes command line in the version of go.mod, for the tests of the manual's recipes.
package main

import (
	"k8s.io/kubectl/pkg/cmd"
	"k8s.io/kubectl/pkg/cmd/util"
)

func main() { util.CheckErr(cmd.NewDefaultKubectlCommand().Execute()) }
