package explore

import (
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// 'chaos run' can run a finding's plan on any backend. This file decides whether such a run failed as the finding did.

// ShownBy returns the claims of a run of [Finding.Plan] that fail as the finding does. A script, and any
// violation of the model, must have the same identity. Otherwise the same code is enough, or any claim about
// recovery if the explored cluster did not recover either. files is the bundle of the run.
func (f Finding) ShownBy(p reports.Proof, files fs.FS) (claims []string, _ error) {
	stalls := []string{check.CodeNotConverged, check.CodeOutOfBounds}
	recorded := sync.OnceValues(func() (*history.History, error) {
		return readHistory(fs.ReadFile(files, bundle.HistoryFile))
	})
	for _, c := range p.Claims {
		if c.Claim.Expect != check.Pass || c.Result.Verdict != check.Fail {
			continue
		}
		same := c.Result.Code == f.Code
		switch {
		case f.script == nil && !usesModel(c.Claim):
			same = same || slices.Contains(stalls, f.Code) && slices.Contains(stalls, c.Result.Code)
		case same && f.Identity != nil && c.Claim.ID != engine.ExitsClaim:
			h, err := recorded()
			if err != nil {
				return nil, err
			}
			if same, err = f.Identity.shownBy(c.Claim, h); err != nil {
				return nil, err
			}
		}
		if same {
			claims = append(claims, c.Claim.ID)
		}
	}
	return claims, nil
}

func usesModel(c reports.Claim) bool { return c.Spec.Checker == check.JetStream{}.Name() }

// shownBy reports whether a claim fails with this identity. A proof has only the sentences of a result, so the claim is
// checked again.
func (id Identity) shownBy(c reports.Claim, h *history.History) (bool, error) {
	res, err := c.Spec.Run(h)
	if err != nil {
		return false, fmt.Errorf("check %s: %w", c.ID, err)
	}
	all := violations(res)
	if !usesModel(c) {
		all = symptoms(res, nodeLogs{})
	}
	return slices.ContainsFunc(all, func(s symptom) bool { return id.resembles(s.identity) }), nil
}

// LoggedIn reports whether a node of a bundle has logged one of the errors in the finding's identity. It is true for
// any finding that needs none. Nodes that are not ready look alike from outside, so [Finding.ShownBy] cannot tell.
func (f Finding) LoggedIn(files fs.FS) bool {
	if f.Identity == nil || f.Identity.Errors == "" || f.Identity.Facts != string(observe.NodeNotReady) {
		return true
	}
	logged := *f.Identity
	logs, _ := fs.Glob(files, "logs/*/daemon.log") // the pattern is valid
	for _, file := range logs {
		log, _ := fs.ReadFile(files, file) // or it shows nothing
		for _, m := range complaint.FindAllStringSubmatch(string(log), -1) {
			logged.Errors = logLine{text: m[5]}.withoutRunDetails()
			if f.Identity.resembles(logged) {
				return true
			}
		}
	}
	return false
}
