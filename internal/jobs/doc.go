// Package jobs has what the callers of jobs and the nodes both need: the call of a scheduled run, the result of a job, and
// the value of its marker. Sections 21 and 22 of wire/PROTOCOL.md specify their formats.
//
// Users' programs link this package with the client, so whatever only a node needs belongs in package jobindex.
package jobs
