package engine

import (
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

// This file has the claims about the times at which no fault is active, and collects their evidence from the nodes'
// logs. A scenario asks for them with [Observe.RecordsAllFaults].

// faultFreeClaims returns the claims that the cluster answers, and resets no replica, unless a fault explains it.
func (r *Run) faultFreeClaims() []reports.Claim {
	// The simulation is slow only on purpose, so there any other timeout means that the request was dropped.
	answered := check.Answered{EachRequest: r.Scenario.Observe.Scripted || r.Settings.Env.Simulated(),
		Slowed: r.Scenario.Observe.Slowed, Mappings: r.Scenario.mapsSubjects()}
	if !r.Plan.Server().Promises(cluster.ReadyNeedsQuorum) && len(r.Plan.Topology.Members()) > 1 {
		answered.WarmUpSeconds = routePause.Seconds() // a response is lost if its duplicate route is closed
	}
	var claims []reports.Claim
	if requests, _ := r.Rec.Counts(); requests > 0 { // an application may run without test clients
		claims = append(claims,
			Claim("requests-answered", "While no fault is active, the cluster answers every request.", answered))
	}
	return append(claims, Claim("no-replica-reset",
		"No server logs that it reset a replica or lost data, unless a fault explains it.", check.Resets{}))
}

// mapsSubjects reports whether a user's configuration of any node has subject mappings, globally or in an account.
func (s Scenario) mapsSubjects() bool {
	hasMappings := func(config *cluster.ServerConfig) bool {
		text, _ := json.Marshal(config) // it was parsed from text
		return mappingsKey.Match(text)
	}
	return hasMappings(s.Cluster.Config) ||
		slices.ContainsFunc(s.Topology.Nodes(), func(n cluster.NodeSpec) bool { return hasMappings(n.Config) })
}

var mappingsKey = regexp.MustCompile(`(?i)"(mappings|maps)":`)

// readResets records the lines of the nodes' logs that report a reset or a loss, and that the logs were searched.
func (r *Run) readResets(ctx context.Context) {
	if !r.Scenario.Observe.RecordsAllFaults {
		return
	}
	for _, n := range r.watched {
		log, err := cluster.ReadLog(ctx, n)
		if err != nil {
			r.fail("search the log of "+string(n.ID())+" for resets", err)
			continue
		}
		for _, e := range resetEvents(n.ID(), string(log), r.Rec.Start(), time.Now()) {
			r.Rec.Event(e)
		}
	}
}

// resetEvents returns the events for the log of one node. The history lasts from start until end.
func resetEvents(id cluster.NodeID, log string, start, end time.Time) (events []history.Event) {
	const maxLine = 500 // bytes
	nodes := []string{string(id)}
	for line := range strings.Lines(log) {
		if !check.IsResetLine(line) {
			continue
		}
		e := history.Event{Kind: check.KindReset, Name: "reset or loss", Nodes: nodes,
			Detail: strings.ToValidUTF8(strings.TrimSpace(line[:min(len(line), maxLine)]), "?")}
		if at, ok := timeOfLine(line, start, end); ok {
			e.At = int64(at.Sub(start))
		} else {
			e.Data = map[string]any{check.DataUndated: true}
		}
		events = append(events, e)
	}
	return append(events, history.Event{Kind: check.KindResetSearch, Name: "searched for resets", Nodes: nodes})
}

// logTime matches the date, the time and the optional zone in a line of nats-server or membershipd.
var logTime = regexp.MustCompile(`(\d{4})[/-](\d\d)[/-](\d\d)[ T](\d\d:\d\d:\d\d(?:\.\d+)?)(Z|[+-]\d\d:\d\d)?`)

// timeOfLine returns the time of a log line, if it is between start and end. nats-server logs no zone. A child process
// has the zone of this machine, and a container has UTC.
func timeOfLine(line string, start, end time.Time) (_ time.Time, ok bool) {
	m := logTime.FindStringSubmatch(line)
	if m == nil {
		return time.Time{}, false
	}
	stamp, layout := strings.Join(m[1:4], "-")+" "+m[4]+m[5], time.DateTime
	if m[5] != "" {
		layout += "Z07:00"
	}
	for _, zone := range []*time.Location{time.UTC, time.Local} {
		if at, err := time.ParseInLocation(layout, stamp, zone); err == nil && at.After(start) && !at.After(end) {
			return at, true
		}
	}
	return time.Time{}, false
}
