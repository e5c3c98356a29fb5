// Command bench compares holdfast with etcd, ZooKeeper and Redis (compare), measures how it scales with
// clients and held locks (growth), and measures its resource use at its limits (limits). The scripts of
// the same names in this directory build and run it.
package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"unicode/utf8"
)

type command func(ctx context.Context, args []string, out, progress io.Writer) error

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	commands := map[string]command{"compare": compare, "growth": growth, "limits": limits, workerCommand: fleetWorker}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: bench compare|growth|limits [flags]")
		os.Exit(64)
	}
	err := commands[os.Args[1]](ctx, os.Args[2:], os.Stdout, os.Stderr)
	if err == flag.ErrHelp {
		return
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", os.Args[1], err)
		os.Exit(1)
	}
}

// setup holds the options that all subcommands share.
type setup struct {
	binary string
	dir    string
	port   int
	temp   string // temporary directory that clean removes
}

func (s *setup) flags(flags *flag.FlagSet) {
	flags.StringVar(&s.binary, "holdfast", "bin/holdfast", "path of the holdfast binary")
	flags.StringVar(&s.dir, "dir", "", "data directory for the servers, on the disk to measure (default: a temporary directory, removed on exit)")
	flags.IntVar(&s.port, "base-port", 17600, "first of the 120 ports that the servers use")
}

func (s *setup) parse(flags *flag.FlagSet, args []string) (err error) {
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if s.binary, err = filepath.Abs(s.binary); err != nil {
		return err
	}
	if s.dir == "" {
		s.temp, err = os.MkdirTemp("", "holdfast-bench-")
		s.dir = s.temp
		return err
	}
	s.dir, err = filepath.Abs(s.dir)
	return err
}

func (s *setup) clean() { _ = os.RemoveAll(s.temp) }

// buildEtcd builds the etcd version in go.mod. Distributions ship older ones.
func (s *setup) buildEtcd(ctx context.Context) (string, error) {
	path := filepath.Join(filepath.Dir(s.binary), "etcd")
	cmd := exec.CommandContext(ctx, "go", "build", "-o", path, "go.etcd.io/etcd/server/v3")
	cmd.Dir = sourceDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build etcd: %w\n%s", err, out)
	}
	return path, nil
}

// sourceDir returns the directory of this source file.
func sourceDir() string {
	_, file, _, _ := runtime.Caller(0)
	return filepath.Dir(file)
}

// machine describes the CPU and kernel of this machine in one sentence.
func machine() string {
	model := runtime.GOARCH
	info, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(info)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			model = strings.TrimSpace(value)
			break
		}
	}
	var uts syscall.Utsname
	_ = syscall.Uname(&uts)
	var kernel bytes.Buffer
	for _, c := range uts.Release {
		if c == 0 {
			break
		}
		kernel.WriteByte(byte(c))
	}
	return fmt.Sprintf("Machine: %d cores (%s), Linux %s.", runtime.NumCPU(), model, &kernel)
}

// markdown writes a Markdown table with aligned columns. The first row is the header.
func markdown(out io.Writer, table [][]string) {
	widths := make([]int, len(table[0]))
	for _, row := range table {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	for i, row := range table {
		for j, cell := range row {
			fmt.Fprintf(out, "| %-*s ", widths[j], cell)
		}
		fmt.Fprintln(out, "|")
		if i == 0 {
			for _, w := range widths {
				fmt.Fprintf(out, "|%s", strings.Repeat("-", w+2))
			}
			fmt.Fprintln(out, "|")
		}
	}
}
