// Package adminapi has the JSON documents of a node's admin API, which package admin serves and the admin commands
// read. docs/reference/http.md specifies them, and a test of package admin compares that page with these types.
//
// Nodes and commands of different releases exchange the documents, so a field keeps its name, type and meaning, and
// a reader must tolerate the absence of a field that the last release lacks.
package adminapi
