//go:build unix

// Command holdfast runs a node of a lock cluster and is its command-line client.
package main

import (
	"os"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/command"
)

func main() {
	// Exit immediately, without waiting for goroutines that are still running.
	os.Exit(command.Main())
}
