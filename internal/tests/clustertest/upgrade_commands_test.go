//go:build integration

package clustertest

import (
	"errors"
	"regexp"
	"strings"
	"testing"
)

// TestLockCommandsWithReleasedCluster runs today's lock commands against a node of the last release.
func TestLockCommandsWithReleasedCluster(t *testing.T) {
	t.Parallel()
	old, c := lastRelease(t).binary(t), New(t, 1)
	c.Nodes[0].Program = old
	c.Start()
	c.WaitReady()
	type step struct {
		line   string
		code   int
		output string // stdout and then stderr
	}
	steps := []step{
		{"acquire held --lease 255s --label ci", 0, `^KEY +TOKEN +EXPIRES\nheld +\d+ +\S+\nholdfast: acted on cluster test\n$`},
		{"query held", 0, `^KEY +STATE +TOKEN +REMAINING +WAITERS +LABEL\nheld +held +\d+ +\S+ +0 +ci\n$`},
		{"query held -o json", 0, `"holders": \[\s+\{\s+"token": "\d+"`},
		{"query free", 1, `free +free`},
		{"lock held --wait 0s -- echo ran", 75, `^holdfast: .*held by ci \(token \d+\)`},
		{"lock a b -- echo ran", 0, `^ran\n$`},
		{"lock a -- NEW lock a -- echo ran", 75, `^holdfast: .*a parent`},
		{"lock a -- OLD query a", 0, `a +held`},
		{"lock a -- OLD lock a -- echo ran", 75, `^holdfast: .*a parent`},
		{"lock a --lease 1m -- OLD lock c -- NEW lock d -- echo ran", 0, `^ran\n$`}, // with the release's HOLDFAST_LEASE
	}
	for _, flags := range []string{"--limit 2", "--shared", "--value v", "--lease 1h", "--wait 1h", "--cluster-name " + c.Name,
		"--once 1m --wait 5s", "--at-least 1h"} {
		steps = append(steps, step{"lock b " + flags + " -- echo ran", 0, `^ran\n$`})
	}
	steps = append(steps, step{"lock b --wait 0s -- echo ran", 75, `^holdfast: `})
	for _, step := range steps {
		args := strings.Fields(step.line)
		for i, arg := range args {
			if program, ok := map[string]string{"NEW": Binary(t), "OLD": old}[arg]; ok {
				args[i] = program
			}
		}
		p := StartProcess(t, c.cliEnv(), Binary(t), args...)
		p.Wait(Patience)
		if output := p.Out.String() + p.Err.String(); p.code() != step.code || !regexp.MustCompile(step.output).MatchString(output) {
			t.Errorf("holdfast %s: exit code %d, want %d; output %q, want %s", step.line, p.code(), step.code, output, step.output)
		}
	}
}

func TestEachVoterOfReleasedCluster(t *testing.T) {
	t.Parallel()
	r := lastRelease(t)
	c := New(t, 3)
	var admins []string
	for _, n := range c.Nodes {
		n.Program = r.binary(t)
		admins = append(admins, n.Admin)
	}
	c.Start()
	c.WaitReady()
	job := StartProcess(t, c.cliEnv(), Binary(t), "lock", "job", "--", "sh", "-c", "echo started; exec sleep 600")
	Within(t, Patience, func() error {
		if job.Out.String() == "" {
			return errors.New("the job has not started")
		}
		return nil
	})

	p := StartProcess(t, nil, Binary(t), "leader", "transfer", "--each", "-o", "json", "--admin-endpoints", strings.Join(admins, ","))
	code := p.Wait(3 * Patience)
	if out := p.Out.String(); code != 0 || !strings.HasPrefix(out, "{") || strings.Count(out, `"renewed": 1`) != 3 {
		t.Errorf("exit code %d:\n%s%s", code, p.Out, p.Err)
	}
}
