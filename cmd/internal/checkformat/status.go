// Package checkformat writes the report of 'chaos check' for Nagios, Prometheus and browsers. The
// first two follow the formats of 'nats server check'.
package checkformat

import (
	"cmp"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/sut/checkup"
)

// Status is the exit code of a plugin of Nagios.
type Status int

// The statuses of Nagios.
const (
	OK Status = iota
	Warning
	Critical
	Unknown
)

func (s Status) String() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[s] }

// StatusOf sums up a report. Findings that are less bad than failOn do not count.
func StatusOf(r *checkup.Report, failOn checkup.Severity) Status {
	switch {
	case r.Worst(checkup.Critical):
		return Critical
	case r.Worst(failOn):
		return Warning
	case len(r.Missing) > 0:
		return Unknown
	}
	return OK
}

// item names what was checked.
func item(r *checkup.Report) string { return reports.OneLine(cmp.Or(r.Cluster, "NATS")) }

// part is one kind of the things that a cluster has.
type part struct {
	Name string
	checkup.Count
}

func parts(c checkup.Coverage) []part {
	return []part{{"servers", c.Servers}, {"accounts", c.Accounts}, {"streams", c.Streams}, {"consumers", c.Consumers}}
}

// figure is performance data for Nagios, and a gauge for Prometheus.
type figure struct {
	name, help string
	value      int
}

func figures(r *checkup.Report) []figure {
	skipped := 0
	for _, s := range r.Skipped {
		skipped += len(s.Checks)
	}
	all := []figure{
		{"criticals", "Critical findings", r.Count(checkup.Critical)},
		{"warnings", "Findings that are warnings", r.Count(checkup.Warning)},
		{"notes", "Findings that are notes", r.Count(checkup.Note)},
		{"missing", "Parts of the cluster that could not be examined", len(r.Missing)},
		{"skipped", "Checks that the access does not allow", skipped},
	}
	for _, p := range parts(r.Coverage) {
		all = append(all, figure{p.Name, "The " + p.Name + " that were examined", p.Examined},
			figure{p.Name + "_expected", "The " + p.Name + " that are known to exist", p.Expected})
	}
	return all
}
