// Package peers asks other nodes, and remembers their answers.
package peers
