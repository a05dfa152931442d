package checkup

import (
	"fmt"
	"slices"
	"time"
)

// Severity orders findings.
type Severity string

// Severities, the worst first.
const (
	Critical Severity = "critical" // data or service is lost now, or at the next restart
	Warning  Severity = "warning"  // one more failure loses data or service
	Note     Severity = "note"     // worth knowing
)

var severities = []Severity{Critical, Warning, Note}

// AtLeast reports whether s is as bad as limit, or worse.
func (s Severity) AtLeast(limit Severity) bool {
	return slices.Index(severities, s) <= slices.Index(severities, limit)
}

// ParseSeverity reads the name of a severity.
func ParseSeverity(name string) (Severity, error) {
	if !slices.Contains(severities, Severity(name)) {
		return "", fmt.Errorf("%q is no severity: use critical, warning or note", name)
	}
	return Severity(name), nil
}

// Finding is one thing that will hurt.
type Finding struct {
	ID       string   `json:"id"` // of the check; it never changes
	Severity Severity `json:"severity"`
	Problem  string   `json:"problem"`            // one sentence
	Evidence []string `json:"evidence,omitempty"` // names and figures from the cluster
	Fix      string   `json:"fix"`                // a command, in backquotes, or a setting

	Assets []Asset `json:"assets,omitempty"` // the streams and consumers that it is about
	Proof  string  `json:"proof,omitempty"`  // a command that shows the problem on a copy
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

// Count compares how many were examined with how many are known to exist.
type Count struct {
	Examined int `json:"examined"`
	Expected int `json:"expected"`
}

// Skipped is a group of checks that the given access does not allow.
type Skipped struct {
	Checks []string `json:"checks"`
	Needs  string   `json:"needs"`
}

// Report is the result of a checkup.
type Report struct {
	Cluster  string    `json:"cluster"`
	Servers  []Server  `json:"servers"`
	Streams  int       `json:"streams"`
	Findings []Finding `json:"findings"` // the worst first
	Skipped  []Skipped `json:"skipped,omitempty"`

	Coverage Coverage `json:"coverage"`
	// Missing names what the access allows and the cluster did not tell. If it has entries, the
	// report is incomplete.
	Missing []string `json:"missing,omitempty"`

	Gathered time.Time `json:"gathered,omitzero"` // when the archive was made, if one was read
}

// Server names a server that answered.
type Server struct {
	Name    string `json:"name"`
	Version string `json:"version"`
}

// Worst reports whether the report has a finding that is as bad as limit, or worse.
func (r *Report) Worst(limit Severity) bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Severity.AtLeast(limit) })
}

// Count returns the number of findings that have the severity.
func (r *Report) Count(severity Severity) (n int) {
	for _, f := range r.Findings {
		if f.Severity == severity {
			n++
		}
	}
	return n
}
