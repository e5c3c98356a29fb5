// Package tests has no code. Its tests check the README and the manual: links resolve, cited names
// exist, and the examples run. TestDocumentedCommands in cmd/holdfast/internal/command checks the command lines.
package tests
