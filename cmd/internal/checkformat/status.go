// Package checkformat renders a [checkup.Report], the result of 'chaos check', as Nagios plugin
// output, Prometheus metrics or an HTML page. The Nagios and Prometheus formats follow those of
// 'nats server check'. Both carry the same overall [Status] and the same counts.
package checkformat

import (
	"cmp"

	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/checkup"
)

// Status is the exit code of a Nagios plugin.
type Status int

// The statuses that Nagios defines.
const (
	OK Status = iota
	Warning
	Critical
	Unknown
)

func (s Status) String() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[s] }

// StatusOf returns the overall status of a report. Findings that are less serious than failOn are
// ignored. An incomplete report is Unknown unless a finding makes it Warning or Critical.
func StatusOf(r *checkup.Report, failOn checkup.Severity) Status {
	// Worst reports whether any finding has at least the given severity. Missing lists what could not be checked.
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

// itemName returns the name under which the checked cluster is reported.
func itemName(r *checkup.Report) string { return text.OneLine(cmp.Or(r.Cluster, "NATS")) }

// coverageRow is the coverage of one kind of object: servers, accounts, streams or consumers.
type coverageRow struct {
	Name string
	checkup.Count
}

func coverageRows(c checkup.Coverage) []coverageRow {
	return []coverageRow{
		{"servers", c.Servers}, {"accounts", c.Accounts}, {"streams", c.Streams}, {"consumers", c.Consumers},
	}
}

// metric is a number that is exported as Nagios performance data and as a Prometheus gauge.
type metric struct {
	name, help string
	value      int
}

func metrics(r *checkup.Report) []metric {
	skipped := 0
	for _, s := range r.Skipped {
		skipped += len(s.Checks)
	}
	all := []metric{
		{"criticals", "Critical findings", r.Count(checkup.Critical)},
		{"warnings", "Findings that are warnings", r.Count(checkup.Warning)},
		{"notes", "Findings that are notes", r.Count(checkup.Note)},
		{"missing", "Parts of the cluster that could not be checked", len(r.Missing)},
		{"skipped", "Checks that the access does not allow", skipped},
	}
	for _, p := range coverageRows(r.Coverage) {
		all = append(all, metric{p.Name, "The " + p.Name + " that were checked", p.Examined},
			metric{p.Name + "_expected", "The " + p.Name + " that are known to exist", p.Expected})
	}
	return all
}
