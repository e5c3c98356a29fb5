// Package buildinfo holds the version of the source.
package buildinfo

// Version is the version of the program, the clients and the chart. Their manifests repeat it, because pip, npm, Maven
// and Helm read them from a checkout. Raise it after each release: pip keeps an installed package of the same version.
const Version = "0.21.0"
