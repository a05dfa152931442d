package checkup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/sut/base/await"
)

// ErrNoAnswer means that no server could be asked.
var ErrNoAnswer = errors.New("no server answered")

// secondLook is the time between two looks. Replicas of a busy stream differ at any instant, and
// elections and catching up end by themselves.
const secondLook = 2 * time.Second

// Run asks the sources and judges what they say. It looks twice if the first look shows something
// that may pass. Checks whose ID is in ignore are left out.
func Run(ctx context.Context, sources []Source, ignore []string) (*Report, error) {
	if err := knownChecks(ignore); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var before *snapshot
	for looks := 1; ; looks++ {
		s, err := look(ctx, sources)
		if err != nil {
			return nil, err
		}
		s.before = before
		if s.probe(ctx, ignore); ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		findings, passing := judge(s, ignore)
		// What only the second look has reached is not confirmed yet.
		again := looks == 1 && (passing || s.needsSecondSnapshot) ||
			looks == 2 && s.streamReporters() > before.streamReporters()
		if !again {
			return s.report(findings, ignore), nil
		}
		reportProgress(ctx, "waiting to take another snapshot")
		if !await.Sleep(ctx, secondLook) {
			return nil, context.Cause(ctx)
		}
		before, s.before = s, nil
	}
}

func knownChecks(ids []string) error {
	for _, id := range ids {
		if !slices.ContainsFunc(checks, func(c check) bool { return c.id == id }) {
			return fmt.Errorf("unknown check %q; the checks are: %s", id, strings.Join(IDs(), ", "))
		}
	}
	return nil
}

func (s *snapshot) report(findings []Finding, ignore []string) *Report {
	coverage := s.computeCoverage()
	s.recordLackOfAccess(ignore)
	r := &Report{Cluster: s.name(), Streams: len(s.Streams), Findings: findings, Skipped: s.skipped()}
	r.Coverage, r.Missing = coverage, sortedUnique(s.misses)
	for _, n := range s.Nodes {
		r.Servers = append(r.Servers, Server{n.Name, n.Version})
	}
	return r
}

// IDs lists the identifiers of all checks.
func IDs() []string {
	var ids []string
	for _, c := range checks {
		ids = append(ids, c.id)
	}
	return ids
}

// probe lets the checks ask their own questions.
func (s *snapshot) probe(ctx context.Context, ignore []string) {
	for _, c := range checks {
		if c.probe != nil && c.needs <= s.Access && !slices.Contains(ignore, c.id) {
			c.probe(ctx, s)
		}
	}
}

// judge applies the checks that the access allows. passing means that something may pass.
func judge(s *snapshot, ignore []string) (findings []Finding, passing bool) {
	findings = []Finding{} // not null in JSON
	for _, c := range checks {
		if c.needs > s.Access || slices.Contains(ignore, c.id) {
			continue
		}
		for _, f := range c.judge(s) {
			f.ID, f.Severity = c.id, cmp.Or(f.Severity, c.severity)
			f.Problem, f.Fix = cmp.Or(f.Problem, c.problem), cmp.Or(f.Fix, c.fix)
			f.Proof = cmp.Or(f.Proof, s.demoCommand(f))
			findings, passing = append(findings, f), passing || c.mayBeTransient
		}
	}
	slices.SortStableFunc(findings, func(a, b Finding) int {
		return cmp.Compare(slices.Index(severities, a.Severity), slices.Index(severities, b.Severity))
	})
	return findings, passing
}

// recordLackOfAccess records as missing the checks that need more access than the logins have, unless the user ignores
// them. Such a check may have found a critical problem, so without it the report cannot call the cluster healthy.
func (s *snapshot) recordLackOfAccess(ignore []string) {
	for access := s.Access + 1; access <= serversAccess; access++ {
		var ids []string
		for _, c := range checks {
			if c.needs == access && !slices.Contains(ignore, c.id) {
				ids = append(ids, c.id)
			}
		}
		if len(ids) > 0 {
			// The cause precedes the long list, because Nagios output keeps only the start of a line.
			s.recordMissing(accessTopics[access], text.Sprintf("this needs %s. It affects %d {check|checks}: %s",
				s.howToGetAccess(access), len(ids), strings.Join(ids, ", ")))
		}
	}
}

// accessTopics says, for use in the report, what each level of access reveals.
var accessTopics = map[access]string{
	accountAccess: "streams and consumers",
	serversAccess: "servers and their replicas",
}
