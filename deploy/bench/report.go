package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// print writes the results as Markdown.
func (c *comparison) print(ctx context.Context, out io.Writer) {
	section := func(title string, table [][]string) {
		if len(table) > 1 {
			fmt.Fprintf(out, "%s:\n\n", title)
			markdown(out, table)
			fmt.Fprintln(out)
		}
	}
	section("Through each Go library, lock+unlock per second", c.libraryTable(pairsPerSecond))
	section("Through each Go library, acquire latency, p99 in ms", c.libraryTable(acquireP99))
	section("Lock+unlock per second", c.rowTable(pairsPerSecond))
	section("Acquire latency, p99 in ms", c.rowTable(acquireP99))
	section("The leader's CPU time per lock+unlock, in µs", c.rowTable(leaderCPU))
	section("Time from `kill -9` of the leader to the next grant", c.failoverTable())
	section(fmt.Sprintf("%s connections that each renew a lock every %.0f s", grouped(float64(c.renewers)), renewalPeriod.Seconds()), c.renewalsTable())
	section(fmt.Sprintf("Separate network namespaces, with %g ms added to each round trip", millis(c.roundTrip)), c.networkTable())
	section("The floor in those runs", c.floorTable())
	section(fmt.Sprintf("Through each Go library on the leader's host, with %g ms between the nodes, acquire latency in ms", millis(c.roundTrip)), c.distanceTable())
	section(fmt.Sprintf("Time to the next grant, or one caller's lock+unlock per second %v into the fault and before it", recoveryLimit), c.faultTable())
	section(fmt.Sprintf("%s waiting clients with TLS (%s)", grouped(float64(c.fleet.size)), c.fleet.tls), c.fleetTable())
	if c.mixesClients(partRows) || c.mixesClients(partNetwork) {
		fmt.Fprint(out, "In the parts \"rows\" and \"network\", only etcd and ZooKeeper pay for a client library. "+
			"To compare them with the others, use `-parts libraries`.\n\n")
	}
	if len(c.notes) > 0 {
		fmt.Fprint(out, "Errors occurred. Failed requests are not counted as work, and the affected figures are marked (!).\n\n")
		for _, note := range c.notes {
			fmt.Fprintf(out, "- %v\n", note)
		}
		fmt.Fprintln(out)
	}
	fmt.Fprintf(out, "Rounds: %d, with measurements of at least %v; figures are medians. %s\n", c.rounds, c.duration, machine())
	var conditions []string
	for _, e := range c.systems {
		if e.version != nil {
			name, _, _ := strings.Cut(e.name, ",")
			conditions = append(conditions, name+" "+e.release(ctx))
		} else if h, ok := e.system.(*holdfast); ok && len(h.flags) > 0 {
			conditions = append(conditions, fmt.Sprintf("%s: `%s`", e.name, strings.Join(h.flags, " ")))
		}
	}
	if procs := os.Getenv("GOMAXPROCS"); procs != "" {
		conditions = append(conditions, "GOMAXPROCS="+procs+" from the environment")
	}
	if len(conditions) > 0 {
		fmt.Fprintf(out, "%s.\n", strings.Join(slices.Compact(conditions), "; "))
	}
}

// hasFigures reports whether the system has a figure in the part.
func (c *comparison) hasFigures(e entry, part string) bool {
	for at := range c.samples {
		if at.system == e.id && at.part == part {
			return true
		}
	}
	return false
}

// measured returns the systems that have a figure in the part.
func (c *comparison) measured(part string) []entry {
	return slices.DeleteFunc(slices.Clone(c.systems), func(e entry) bool { return !c.hasFigures(e, part) })
}

// mixesClients reports whether the part has figures both from the load generator and from a library.
func (c *comparison) mixesClients(part string) bool {
	var generator, library bool
	for _, e := range c.measured(part) {
		switch e.system.(type) {
		case etcd, zookeeper:
			library = true
		default:
			generator = true
		}
	}
	return generator && library
}

func (c *comparison) rowTable(q quantity) [][]string {
	var columns []column
	for _, e := range c.measured(partRows) {
		columns = append(columns, column{e.name, e.id, partRows})
	}
	return c.table(q, "connections x locks in flight", columns, c.rows, row.String)
}

// column has the cells of one system in one part.
type column struct{ name, system, part string }

// table returns the medians of a quantity. The first column has the heading, and a label for each row.
func (c *comparison) table(q quantity, heading string, columns []column, rows []row, label func(row) string) [][]string {
	if len(columns) == 0 {
		return nil
	}
	head := []string{heading}
	for _, col := range columns {
		head = append(head, col.name)
	}
	withB := len(columns) > 1 && columns[0].system == "holdfast" && columns[1].system == "b"
	if withB {
		head = append(head, "B / holdfast")
	}

	table := [][]string{head}
	for _, r := range rows {
		of := func(col column) value { return c.median(cell{col.system, col.part, r}, q) }
		line := []string{label(r)}
		for _, col := range columns {
			line = append(line, of(col).with(""))
		}
		if withB {
			line = append(line, of(columns[1]).over(of(columns[0])).with(""))
		}
		table = append(table, line)
	}
	return table
}

func (c *comparison) failoverTable() [][]string {
	table := [][]string{{"system", "median gap", "maximum gap"}}
	for _, e := range c.measured(partFailover) {
		at := cell{e.id, partFailover, row{}}
		table = append(table, []string{e.name, c.median(at, failoverGap).with(" ms"), number(slices.Max(c.all(at, failoverGap))) + " ms"})
	}
	return table
}

func (c *comparison) renewalsTable() [][]string {
	table := [][]string{{"system", "renewals per second", "the leader's share of a core"}}
	for _, e := range c.measured(partRenewals) {
		at := cell{e.id, partRenewals, row{}}
		table = append(table, []string{e.name, c.median(at, renewalsPerSecond).with(""), c.median(at, coreShare).with("%")})
	}
	return table
}

func (c *comparison) networkTable() [][]string {
	table := [][]string{{"row", "system", "lock+unlock per second", "acquire p50, or time per handoff", "ratio to the floor", "acquire p99"}}
	for _, r := range networkRows {
		for _, e := range c.measured(partNetwork) {
			of := func(q quantity) value { return c.median(cell{e.id, partNetwork, r}, q) }
			table = append(table, []string{r.String(), e.name, of(pairsPerSecond).with(""), of(stepTime).with(" ms"), of(floorRatio).with(" x"), of(acquireP99).with(" ms")})
		}
	}
	return table
}

func (c *comparison) floorTable() [][]string {
	table := [][]string{{"system", "client round trip", "peer round trip", "fsync", "floor"}}
	for _, e := range c.measured(partNetwork) {
		line := []string{e.name}
		for _, q := range []quantity{clientRoundTrip, peerRoundTrip, oneFsync, floorSum} {
			line = append(line, c.median(cell{e.id, partNetwork, row{}}, q).with(" ms"))
		}
		table = append(table, line)
	}
	return table
}
