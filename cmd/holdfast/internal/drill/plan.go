package drill

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Possible returns the names of the scenarios that the commands and the mode allow.
func (c *Config) Possible() (names []string) {
	for _, s := range scenarios {
		if c.obstacle(s) == "" {
			names = append(names, s.name)
		}
	}
	return names
}

// obstacle says why a scenario cannot run, as the rest of a sentence that starts with its name, or returns "".
func (c *Config) obstacle(s scenario) string {
	switch {
	case c.Production && s.outage:
		return "takes the quorum away, which --production never does"
	case c.Production && slices.Contains(s.signals, sigStop):
		return "would leave a node paused if the drill died, so --production leaves it out"
	case len(s.signals) > 0 && !strings.Contains(c.StopCmd, "{signal}"):
		return fmt.Sprintf("needs a stop command that can send %s: add {signal} to it", strings.Join(s.signals, " and "))
	case s.cuts && (c.CutCmd == "" || c.HealCmd == ""):
		return "needs --cut-cmd and --heal-cmd"
	}
	return ""
}

// chosen returns the scenarios to run, or an error if one is unknown or cannot run.
func (c *Config) chosen() (list []scenario, err error) {
	if c.Production && c.Inspector == nil {
		return nil, errors.New("a production drill needs an Inspector")
	}
	if c.MaxExpired != nil && (!c.Production || *c.MaxExpired < 0) {
		return nil, errors.New("--max-expired needs --production, and a number from 0 up")
	}

	for _, name := range c.Scenarios {
		i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown scenario %q", name)
		}
		if obstacle := c.obstacle(scenarios[i]); obstacle != "" {
			return nil, errors.New(name + " " + obstacle)
		}
		list = append(list, scenarios[i])
	}
	return list, nil
}

// Check validates the configuration.
func (c *Config) Check() error {
	_, err := c.chosen()
	switch {
	case err != nil:
		return err
	case (c.CutCmd == "") != (c.HealCmd == ""):
		return errors.New("--cut-cmd and --heal-cmd must be set together")
	case len(c.Scenarios) == 0:
		return errors.New("no scenario is selected")
	case len(c.Nodes) < 3:
		return fmt.Errorf("%d nodes given: a drill needs at least 3, because a smaller cluster tolerates no failure", len(c.Nodes))
	case c.Rounds < 1:
		return errors.New("the number of rounds must be at least 1")
	}
	return c.checkOneNodeAtATime()
}

// checkOneNodeAtATime refuses a production drill with a command that cannot tell the nodes apart, and may hit them all.
func (c *Config) checkOneNodeAtATime() error {
	for _, cmd := range []string{c.StopCmd, c.CutCmd} {
		if c.Production && cmd != "" && !strings.Contains(cmd, "{node}") {
			return errors.New("--production faults one node at a time: put {node} in --stop-cmd, and in any --cut-cmd")
		}
	}
	return nil
}

// skipped is a scenario that did not run.
type skipped struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

// skipped lists the scenarios that have no result.
func (c *Config) skipped(results []*Result) []skipped {
	list := []skipped{}
	for _, s := range scenarios {
		ran := slices.ContainsFunc(results, func(r *Result) bool { return r.Name == s.name })
		switch {
		case ran:
		case slices.Contains(c.Scenarios, s.name):
			list = append(list, skipped{s.name, "was not reached, because the drill stopped early"})
		case c.obstacle(s) != "":
			list = append(list, skipped{s.name, c.obstacle(s)})
		default:
			list = append(list, skipped{s.name, "is not in --scenarios"})
		}
	}
	return list
}

// options are the settings that a report shows. The commands are not among them, because they may contain secrets.
type options struct {
	Production    bool     `json:"production"`
	ExclusiveOnly bool     `json:"exclusive_only"`
	Scenarios     []string `json:"scenarios"`
	Rounds        int      `json:"rounds"`
	Allow         Millis   `json:"allow_ms"`
	Patience      Millis   `json:"patience_ms"`
	TLS           bool     `json:"tls"`
	MaxExpired    *int     `json:"max_expired,omitempty"`
}

func (c *Config) options() *options {
	return &options{
		Production: c.Production, ExclusiveOnly: c.load().sharers == 0, Scenarios: c.Scenarios, Rounds: c.Rounds,
		Allow: Millis(c.Allow), Patience: Millis(c.Patience), TLS: c.Credentials.TLS != nil, MaxExpired: c.MaxExpired,
	}
}

func (o *options) String() string {
	text := fmt.Sprintf("--rounds %d --allow %v --patience %v", o.Rounds, o.Allow, o.Patience)
	switch {
	case o.Production:
		text = "--production " + text
	case o.ExclusiveOnly:
		text += " --exclusive-only"
	}
	if o.MaxExpired != nil {
		text += fmt.Sprint(" --max-expired ", *o.MaxExpired)
	}
	if o.TLS {
		text += ", with TLS"
	}
	return text
}
