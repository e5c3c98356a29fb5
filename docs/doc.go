// Package docs has no code. The tests of the manual are in the folder tests.
package docs
