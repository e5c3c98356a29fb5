package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The parts of the comparison.
const (
	partRows      = "rows"
	partLibraries = "libraries"
	partFailover  = "failover"
	partRenewals  = "renewals"
	partNetwork   = "network"
	partDistance  = "distance"
	partFaults    = "faults"
	partFleet     = "fleet"
)

var (
	defaultParts = []string{partRows, partFailover, partRenewals, partNetwork}
	allParts     = append(slices.Clip(defaultParts), partDistance, partLibraries, partFaults, partFleet)

	single    = row{1, 1, 0}
	handoffs  = row{64, 1, 1}
	redisRows = []row{single, {16, 1, 0}, {256, 1, 0}, {2000, 1, 0}, {2, 128, 0}, {4, 1024, 0}}
	allRows   = slices.Concat(redisRows, []row{handoffs, {512, 1, 16}})
	// networkRows are measured with the hosts in separate namespaces.
	networkRows = []row{single, handoffs}
)

// comparison holds the options and results of one run of compare.
type comparison struct {
	setup
	rounds      int
	duration    time.Duration
	warmup      time.Duration
	roundTrip   time.Duration
	renewers    int
	fleet       fleetOptions
	parts       []string
	rows        []row
	libraryRows []row
	faults      []fault
	systems     []entry
	progress    io.Writer
	results
}

func compare(ctx context.Context, args []string, out, progress io.Writer) error {
	c := comparison{progress: progress}
	defer c.clean()
	if err := c.configure(ctx, args); err != nil {
		return err
	}
	networks := map[string]*network{}
	creators := map[string]func(time.Duration) (*network, func(), error){
		partNetwork: delayedNetwork, partDistance: delayedNetwork, partFaults: faultyNetwork,
	}
	for part, create := range creators {
		if !slices.Contains(c.parts, part) {
			continue
		}
		if n, remove, err := create(c.roundTrip); err != nil {
			fmt.Fprintf(progress, "skipping the %s part: %v\n", part, err)
		} else {
			defer remove()
			networks[part] = n
		}
	}
	for round := range c.rounds {
		fmt.Fprintf(progress, "round %d of %d\n", round+1, c.rounds)
		first := round * max(len(c.systems)/c.rounds, 1) % len(c.systems) // no system always goes first
		order := slices.Concat(c.systems[first:], c.systems[:first])
		for _, e := range order {
			c.loopbackTurn(ctx, e)
		}
		for _, e := range order {
			c.librariesTurn(ctx, e)
		}
		for _, e := range order {
			c.renewalsTurn(ctx, e)
			c.networkTurn(ctx, e, networks[partNetwork])
			c.distanceTurn(ctx, e, networks[partDistance])
			c.faultsTurn(ctx, e, networks[partFaults])
			c.fleetTurn(ctx, e)
		}
	}
	if len(c.samples) > 0 {
		c.print(context.WithoutCancel(ctx), out)
	} else if c.lost == nil && ctx.Err() == nil {
		return errors.New("nothing was measured: the selected parts and rows include none of the selected systems")
	}
	return errors.Join(c.lost, ctx.Err())
}

func (c *comparison) configure(ctx context.Context, args []string) (err error) {
	flags := flag.NewFlagSet("compare", flag.ContinueOnError)
	c.flags(flags)
	var o systemOptions
	o.flags(flags)
	c.fleet.flags(flags)
	parts := flags.String("parts", strings.Join(defaultParts, ","), "parts to run; \"libraries\", \"faults\" and \"fleet\" are three more, and take minutes per round.\n"+
		"\"libraries\" drives every system through its Go library, and \"rows\" drives holdfast and Redis with a load generator.\n"+
		"\"network\" includes \"distance\", which times acquires at the leader's site, with and without jobs that renew")
	faults := flags.String("faults", "leader", "faults of the part \"faults\": silent, kill, fsync, starved and loss, which together are \"leader\",\nand follower-fsync, follower-starved and follower-loss, which are \"follower\"")
	rows := flags.String("rows", "all", "rows of the parts \"rows\" and \"libraries\", each CONNECTIONSxLOCKS with /KEYS if callers share keys, such as 256x1,64x1/1;\n"+
		"in \"libraries\", a connection is a client. \"all\" is each part's standard rows, and \"redis\" those that the load generator can run on Redis")
	flags.IntVar(&c.rounds, "rounds", 3, "number of turns per system; the median is reported")
	flags.DurationVar(&c.duration, "duration", 1500*time.Millisecond, "minimum duration of each measurement")
	flags.DurationVar(&c.warmup, "warmup", 300*time.Millisecond, "minimum warm-up time before each measurement")
	flags.DurationVar(&c.roundTrip, "round-trip", time.Millisecond, "round-trip delay between hosts in the parts \"network\", \"distance\" and \"faults\"")
	flags.IntVar(&c.renewers, "renewers", 10_000, "connections in the part \"renewals\"")
	if err := c.parse(flags, args); err != nil {
		return err
	}
	if c.rounds < 1 || c.duration <= 0 || c.renewers < 1 || c.warmup < 0 || c.roundTrip < 0 {
		return errors.New("-rounds, -duration and -renewers must be positive, and -warmup and -round-trip must not be negative")
	}
	if c.parts, err = choose("-parts", *parts, allParts); err != nil {
		return err
	}
	if slices.Contains(c.parts, partNetwork) {
		c.parts = append(c.parts, partDistance)
	}
	if c.faults, err = parseFaults(*faults); err != nil {
		return err
	}
	if err := c.fleet.check(); err != nil {
		return err
	}
	if c.rows, err = parseRows(*rows, allRows); err != nil {
		return err
	}
	c.libraryRows, err = parseRows(*rows, libraryRows)
	if err != nil {
		return err
	}
	c.systems, err = o.systems(ctx, &c.setup, c.progress)
	return err
}

// splitList splits a list that is separated by commas or spaces.
func splitList(list string) []string {
	return strings.Fields(strings.ToLower(strings.ReplaceAll(list, ",", " ")))
}

// choose splits the value of a flag and checks that every item is known.
func choose(flag, list string, known []string) ([]string, error) {
	chosen := splitList(list)
	for _, item := range chosen {
		if !slices.Contains(known, item) {
			return nil, fmt.Errorf("%s: unknown name %q: choose from %s", flag, item, strings.Join(known, ","))
		}
	}
	return chosen, nil
}

var rowPattern = regexp.MustCompile(`^([1-9]\d{0,4})x([1-9]\d{0,3})(?:/([1-9]\d{0,4}))?$`)

// parseRows parses the value of -rows, in which "all" stands for the standard rows.
func parseRows(list string, standard []row) (rows []row, err error) {
	for _, item := range splitList(list) {
		more := map[string][]row{"all": standard, "redis": redisRows}[item]
		if match := rowPattern.FindStringSubmatch(item); match != nil {
			number := func(i int) int { n, _ := strconv.Atoi(match[i]); return n }
			more = []row{{number(1), number(2), number(3)}}
		}
		if more == nil {
			return nil, fmt.Errorf("-rows: unknown row %q: use all, redis, or rows such as 256x1 and 64x1/1", item)
		}
		for _, r := range more {
			if r.keys > 0 && r.depth > 1 {
				return nil, fmt.Errorf("-rows: %s: with shared keys use one lock per connection, because an etcd session cannot contend with itself", item)
			}
			if !slices.Contains(rows, r) {
				rows = append(rows, r)
			}
		}
	}
	return rows, nil
}

// systemOptions holds the flags that select and configure the systems.
type systemOptions struct {
	chosen, etcd, zookeeper, redis string
	nodeFlags, binaryB, nodeFlagsB string
}

const (
	defaultSystems = "holdfast,bolt,tls,gateway,redis,redis-tls,redis-fsync,etcd,zookeeper"
	allSystems     = defaultSystems + ",b,tls-b,gateway-b"
)

func (o *systemOptions) flags(flags *flag.FlagSet) {
	flags.StringVar(&o.chosen, "systems", defaultSystems, "systems to measure; bolt, tls (mutual TLS) and gateway (the Redis gateway) are variants of holdfast,\n"+
		"b is holdfast B, and tls-b and gateway-b are its variants")
	flags.StringVar(&o.etcd, "etcd", "etcd", "path of the etcd binary; \"build\" builds the version in go.mod")
	flags.StringVar(&o.zookeeper, "zookeeper", "/usr/share/zookeeper/bin/zkServer.sh", "path of ZooKeeper's zkServer.sh")
	flags.StringVar(&o.redis, "redis", "redis-server", "path of the redis-server binary")
	flags.StringVar(&o.nodeFlags, "node-flags", "", "extra flags for \"holdfast serve\", separated by spaces; not passed to holdfast B")
	flags.StringVar(&o.binaryB, "holdfast-b", "", "path of a second holdfast binary, which is added as the system \"holdfast B\"")
	flags.StringVar(&o.nodeFlagsB, "node-flags-b", "", "extra flags for holdfast B; without -holdfast-b, adds it with the binary of -holdfast")
}

// systems returns the chosen systems that are installed.
func (o *systemOptions) systems(ctx context.Context, s *setup, progress io.Writer) (systems []entry, err error) {
	chosen, err := choose("-systems", o.chosen, splitList(allSystems))
	if err != nil {
		return nil, err
	}
	hasVariantOfB := slices.Contains(chosen, "tls-b") || slices.Contains(chosen, "gateway-b")
	if (o.binaryB != "" || o.nodeFlagsB != "") && !hasVariantOfB {
		chosen = append(chosen, "b")
	}
	if o.binaryB == "" {
		o.binaryB = s.binary
	}
	if o.etcd == "build" && slices.Contains(chosen, "etcd") {
		if o.etcd, err = s.buildEtcd(ctx); err != nil {
			return nil, err
		}
	}
	extra, extraB := strings.Fields(o.nodeFlags), strings.Fields(o.nodeFlagsB)
	ratesOnly, version := []string{partRows, partLibraries}, []string{"--version"}
	for _, e := range []entry{
		{id: "holdfast", name: "holdfast", path: s.binary, queues: true, parts: allParts, system: &holdfast{flags: extra}},
		{id: "b", name: "holdfast B", path: o.binaryB, queues: true, parts: allParts, system: &holdfast{flags: extraB}},
		{id: "bolt", name: "holdfast, bolt", path: s.binary, queues: true, parts: ratesOnly, system: &holdfast{flags: slices.Concat(extra, []string{"--log-store", "bolt"})}},
		{id: "tls", name: "holdfast, TLS", path: s.binary, queues: true, parts: ratesOnly, system: &holdfast{flags: extra, secure: true}},
		{id: "tls-b", name: "holdfast B, TLS", path: o.binaryB, queues: true, parts: ratesOnly, system: &holdfast{flags: extraB, secure: true}},
		{id: "gateway", name: "holdfast, Redis gateway", path: s.binary, parts: ratesOnly, system: gateway{&holdfast{flags: extra}}},
		{id: "gateway-b", name: "holdfast B, Redis gateway", path: o.binaryB, parts: ratesOnly, system: gateway{&holdfast{flags: extraB}}},
		{id: "redis", name: "Redis, in memory", path: o.redis, version: version, parts: ratesOnly, system: &redis{}},
		{id: "redis-tls", name: "Redis, TLS", path: o.redis, version: version, parts: ratesOnly, system: &redis{issuer: s.binary}},
		{id: "redis-fsync", name: "Redis, fsync", path: o.redis, version: version, parts: ratesOnly, system: &redis{fsync: true}},
		{id: "etcd", name: "etcd", path: o.etcd, version: version, queues: true, parts: []string{partRows, partLibraries, partFailover, partNetwork, partDistance, partFaults, partFleet}, system: etcd{}},
		{id: "zookeeper", name: "ZooKeeper", path: o.zookeeper, version: []string{"version"}, queues: true, jit: true, parts: []string{partRows, partLibraries, partFailover, partFaults}, system: zookeeper{}},
	} {
		if !slices.Contains(chosen, e.id) {
			continue
		}
		if e.path, err = exec.LookPath(e.path); err == nil {
			e.path, err = filepath.Abs(e.path) // servers run in their data directory
		}
		if ours := e.version == nil; err != nil && ours {
			return nil, fmt.Errorf("%s: %w", e.name, err)
		} else if err != nil {
			fmt.Fprintf(progress, "skipping %s: %v\n", e.name, err)
			continue
		}
		systems = append(systems, e)
	}
	if len(systems) == 0 {
		return nil, errors.New("-systems names no system that is installed")
	}
	return systems, nil
}
