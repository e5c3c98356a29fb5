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
	section("Lock+unlock per second", c.rowTable(pairsPerSecond))
	section("Acquire latency, p99 in ms", c.rowTable(acquireP99))
	section("The leader's CPU time per lock+unlock, in µs", c.rowTable(leaderCPU))
	section("Time from `kill -9` of the leader to the next grant", c.failoverTable())
	section(fmt.Sprintf("%s connections that each renew a lock every %.0f s", grouped(float64(c.renewers)), renewalPeriod.Seconds()), c.renewalsTable())
	section(fmt.Sprintf("Separate network namespaces, with %g ms added to each round trip", millis(c.roundTrip)), c.networkTable())
	section("The floor in those runs", c.floorTable())
	section(fmt.Sprintf("Time to the next grant, or one caller's lock+unlock per second %v into the fault and before it", recoveryLimit), c.faultTable())
	section(fmt.Sprintf("%s waiting clients with TLS (%s)", grouped(float64(c.fleet.size)), c.fleet.tls), c.fleetTable())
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

// measured returns the systems that have a figure in the part.
func (c *comparison) measured(part string) []entry {
	return slices.DeleteFunc(slices.Clone(c.systems), func(e entry) bool {
		for at := range c.samples {
			if at.system == e.id && at.part == part {
				return false
			}
		}
		return true
	})
}

func (c *comparison) rowTable(q quantity) [][]string {
	systems := c.measured(partRows)
	if len(systems) == 0 {
		return nil
	}
	head := []string{"connections x locks in flight"}
	for _, e := range systems {
		head = append(head, e.name)
	}
	withB := len(systems) > 1 && systems[0].id == "holdfast" && systems[1].id == "b"
	if withB {
		head = append(head, "B / holdfast")
	}
	table := [][]string{head}
	for _, r := range c.rows {
		of := func(system string) value { return c.median(cell{system, partRows, r}, q) }
		line := []string{r.String()}
		for _, e := range systems {
			line = append(line, of(e.id).with(""))
		}
		if withB {
			line = append(line, of("b").over(of("holdfast")).with(""))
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
