//go:build !unix

package main

// This type error is deliberate: the compiler prints the string, instead of a list of missing system calls.
const _ int = "the holdfast command does not run on Windows: use WSL 2 or a container"

func main() {}
