package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
	"github.com/holdfast-lock/holdfast/internal/monitor/holds"
	"github.com/holdfast-lock/holdfast/internal/monitor/replicacheck"
)

// settingsRequest asks a member for its memberReport. It has the form of a relayed read.
const settingsRequest = `{"read":"/peer/settings"}`

// memberReport is the answer to settingsRequest.
type memberReport struct {
	drift.Report
	credentialReport
	Advisory *advisory.Report `json:"advisory,omitempty"`
	// Replica has the results of fsm.Frozen.Hash. Another hash function would need another field.
	Replica replicacheck.Report `json:"replica"`
}

// monitoredMember is a cluster member that polls the others for their settings, certificates, advisories and
// hashes of the lock table.
type monitoredMember struct {
	*cluster.Node
	*holds.Ages // has GrantAge, for admin.Monitor and the front end
	*advisor
	monitor     *drift.Monitor
	credentials *clusterCredentials
	replicas    *replicaWatch
}

func newMonitoredMember(member *cluster.Node, cfg *Config, sessions func() int) *monitoredMember {
	m := &monitoredMember{Node: member, Ages: holds.NewAges(member.Table(), member.History())}
	m.advisor = &advisor{member: member, sessions: sessions, byMember: map[string]*advisory.Report{}}
	m.credentials = &clusterCredentials{
		node: cfg.Cluster.NodeID, files: cfg.Admin.Files, byMember: map[string]credentialReport{},
	}
	log := cmp.Or(cfg.Admin.Logger, slog.New(slog.DiscardHandler))
	m.replicas = newReplicaWatch(member, cfg, log)
	m.monitor = &drift.Monitor{
		Node: cfg.Cluster.NodeID, Own: func() drift.Settings { return sharedSettings(cfg) }, Members: m.names, Fetch: m.fetch,
		Polled: m.replicas.compare, Log: log,
	}
	return m
}

// start measures and polls in the background until ctx ends.
func (m *monitoredMember) start(ctx context.Context, cfg *Config) {
	go m.monitor.Run(ctx)
	go m.Ages.Run(ctx)
	go syncJobs(ctx, m.Node)
	go m.replicas.sampler.Run(ctx)
	go m.advisor.watchDisk(ctx, cfg)
}

// Drift implements admin.Monitor.
func (m *monitoredMember) Drift() drift.Report { return m.monitor.Report() }

// Replicas implements admin.Monitor.
func (m *monitoredMember) Replicas() replicacheck.Result { return m.replicas.comparer.Result() }

// Expiries implements admin.Monitor.
func (m *monitoredMember) Expiries() []adminapi.Expiry { return m.credentials.expiries(m.names()) }

// Rejections implements admin.Monitor.
func (m *monitoredMember) Rejections() []adminapi.Rejection {
	return m.credentials.rejections(m.names())
}

func (m *monitoredMember) names() (names []string) {
	for _, member := range m.Status().Members {
		names = append(names, member.NodeID)
	}
	return names
}

func (m *monitoredMember) fetch(ctx context.Context, node string) drift.Settings {
	var report memberReport
	answer, err := m.RelayTo(ctx, node, json.RawMessage(settingsRequest))
	if err == nil {
		err = json.Unmarshal(answer, &report)
	}
	if err != nil {
		m.credentials.forgetConnections(node)
		m.advisor.learn(node, nil)
		return nil
	}

	m.credentials.learn(node, report.credentialReport)
	m.advisor.learn(node, report.Advisory)
	m.replicas.comparer.Learn(node, report.Replica)
	return report.Settings
}

// OnRelay answers requests for the settings and the jobs, and passes all others to next.
func (m *monitoredMember) OnRelay(next cluster.RelayFunc) {
	m.Node.OnRelay(func(ctx context.Context, from string, request json.RawMessage) json.RawMessage {
		var report any
		switch string(request) {
		case settingsRequest:
			report = memberReport{m.Drift(), m.credentials.local(), m.advisor.local(), m.replicas.local()}
		case jobsRequest:
			report = localJobs(m.Node)
		default:
			return next(ctx, from, request)
		}
		answer, _ := json.Marshal(report) // it has only plain values
		return answer
	})
}

// sharedSettings returns the settings that must agree. It omits those that a node derives from its machine, such as
// the memory budget. Other versions compare the values as text, so their format must not change.
func sharedSettings(cfg *Config) drift.Settings {
	f := &cfg.FrontEnd
	isSet := map[bool]string{true: "set", false: drift.Unset}
	cas := func(p *secure.Port) string {
		if p == nil || !p.Asks() {
			return isSet[false]
		}
		return "digest " + p.CADigest()
	}
	rules := isSet[false]
	if f.Access != nil {
		rules = "digest " + f.Access.Digest()
	}
	return drift.Settings{
		"access-file":           rules,
		"client-tls-cert":       isSet[f.TLS != nil],
		"client-tls-ca":         cas(f.TLS),
		"client-cert-or-secret": isSet[f.TLS != nil && f.TLS.Demand() == secure.IfGiven],
		"admin-tls-ca":          cas(cfg.Admin.TLS),
		"peer-tls-ca":           cas(cfg.Cluster.PeerTLS),
		"http-addr":             isSet[cfg.Cluster.AdvertiseHTTPAddr != ""],
		"plain-secrets":         isSet[f.PlainSecrets],
		"heartbeat-timeout":     cfg.Cluster.HeartbeatTimeout.String(),
		"max-lease":             f.MaxLease.String(),
		"max-grants":            fmt.Sprint(f.MaxGrants),
		"max-holders-per-key":   fmt.Sprint(f.MaxHoldersPerKey),
		"max-value-bytes":       fmt.Sprint(f.MaxValueBytes),
		"max-waiters":           fmt.Sprint(f.MaxWaiters),
		"max-waiters-per-key":   fmt.Sprint(f.MaxWaitersPerKey),
		"max-watchers":          fmt.Sprint(f.MaxWatchers),
	}
}
