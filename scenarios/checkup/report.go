package checkup

import (
	"fmt"
	"slices"
	"time"
)

// Severity says how serious a finding is.
type Severity string

// Severities, from most to least serious.
const (
	Critical Severity = "critical" // data or service is lost now, or at the next restart
	Warning  Severity = "warning"  // one more failure loses data or service
	Note     Severity = "note"     // worth knowing
)

var severities = []Severity{Critical, Warning, Note}

// AtLeast reports whether s is at least as serious as limit.
func (s Severity) AtLeast(limit Severity) bool {
	return slices.Index(severities, s) <= slices.Index(severities, limit)
}

// ParseSeverity parses "critical", "warning" or "note".
func ParseSeverity(name string) (Severity, error) {
	if !slices.Contains(severities, Severity(name)) {
		return "", fmt.Errorf("unknown severity %q: use critical, warning or note", name)
	}
	return Severity(name), nil
}

// Finding is a problem that a check has found, with evidence and advice.
type Finding struct {
	ID       string   `json:"id"` // the check's ID, which is stable across releases
	Severity Severity `json:"severity"`
	Problem  string   `json:"problem"`            // one sentence
	Evidence []string `json:"evidence,omitempty"` // names and figures from the cluster
	Fix      string   `json:"fix"`                // a command, in backquotes, or a setting

	Assets []Asset `json:"assets,omitempty"` // the affected streams and consumers
	Proof  string  `json:"proof,omitempty"`  // a command that shows the problem on a new cluster
}

// Asset names a stream, or one of its consumers.
type Asset struct {
	Domain   string `json:"domain,omitempty"`
	Account  string `json:"account,omitempty"`
	Stream   string `json:"stream"`
	Consumer string `json:"consumer,omitempty"`
}

// Coverage says how much of the cluster was examined.
type Coverage struct {
	Servers   Count `json:"servers"`
	Accounts  Count `json:"accounts"`
	Streams   Count `json:"streams"`
	Consumers Count `json:"consumers"`
}

// Count compares the number of items that were examined with the number known to exist.
type Count struct {
	Examined int `json:"examined"`
	Expected int `json:"expected"`
}

// Skipped is a group of additional checks that could not be made. Needs says what they require.
type Skipped struct {
	Checks []string `json:"checks"`
	Needs  string   `json:"needs"`
}

// Report is the result of a checkup, an examination of a cluster's servers, streams and consumers.
type Report struct {
	Cluster  string    `json:"cluster"`
	Servers  []Server  `json:"servers"`
	Streams  int       `json:"streams"`
	Findings []Finding `json:"findings"` // most serious first
	Skipped  []Skipped `json:"skipped,omitempty"`

	Coverage Coverage `json:"coverage"`
	// Missing lists what the cluster did not report, and what the login did not allow to check. If it is
	// not empty, the report is incomplete.
	Missing []string `json:"missing,omitempty"`

	Gathered time.Time `json:"gathered,omitzero"` // when the archive was made, if one was read
}

// Server identifies a server that responded.
type Server struct {
	Name    string `json:"name"`
	Version string `json:"version"`
}

// Worst reports whether the worst finding is at least as serious as limit. It is false if there are no findings.
func (r *Report) Worst(limit Severity) bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Severity.AtLeast(limit) })
}

// Count returns the number of findings with exactly the given severity.
func (r *Report) Count(severity Severity) (n int) {
	for _, f := range r.Findings {
		if f.Severity == severity {
			n++
		}
	}
	return n
}
