//go:build !wasip1

package explore

import (
	"bytes"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// A Result says what became of a run.
type Result struct {
	Run     Run
	Hash    string        // equal hashes mean equal runs
	Virtual time.Duration // since the load began
	Claims  []string      // all that were judged
	Failed  []Failure     // claims that do not hold; none for a good run
	Open    []string      // claims that the run shows nothing about
}

// A Failure is a claim that does not hold.
type Failure struct {
	Claim  string `json:"claim"`
	Code   string `json:"code"`
	Detail string `json:"detail"`
}

// Name is the same for failures of the same claim for the same reason.
func (f Failure) Name() string { return f.Claim + "-" + f.Code }

// Like returns the failure with the same name as f, or nil.
func (r Result) Like(f Failure) *Failure {
	for i := range r.Failed {
		if r.Failed[i].Name() == f.Name() {
			return &r.Failed[i]
		}
	}
	return nil
}

// HarnessClaim fails when the harness itself has an error. Such a run can be replayed like any other.
const HarnessClaim = "harness"

// judge checks all claims on the history that the harness has recorded.
func (r *Result) judge(harness *simulation.Machine) error {
	ev, h, err := evidence(harness)
	if err != nil {
		return err
	}
	if len(ev.Errors) > 0 {
		r.Failed = []Failure{{HarnessClaim, "error", ev.Errors[0]}}
		return nil
	}
	for _, c := range ev.Claims {
		r.Claims = append(r.Claims, c.ID)
		res, err := c.Spec.Run(h)
		switch {
		case err != nil:
			return fmt.Errorf("check %s: %w", c.ID, err)
		case res.Verdict == check.Fail:
			r.Failed = append(r.Failed, Failure{c.ID, res.Code, detail(res)})
		case res.Verdict == check.Inconclusive:
			r.Open = append(r.Open, c.ID+": "+res.Code)
		}
	}
	return nil
}

// detail is the reason of a failure, with its first witness.
func detail(res check.Result) string {
	if len(res.Witnesses) == 0 || strings.Contains(res.Reason, res.Witnesses[0].Text) {
		return res.Reason
	}
	return res.Reason + " First: " + res.Witnesses[0].Text
}

// evidence reads what the harness has written.
func evidence(harness *simulation.Machine) (ev reports.Evidence, h *history.History, err error) {
	if ev, err = simulated.Evidence(harness); err != nil {
		return ev, nil, err
	}
	b, err := harness.Root.Read(path.Join(simulated.OutDir, ev.Scenario, reports.HistoryFile))
	if err != nil {
		return ev, nil, fmt.Errorf("read the history: %w", err)
	}
	rd, err := zstd.NewReader(bytes.NewReader(b), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return ev, nil, fmt.Errorf("read the history: %w", err)
	}
	defer rd.Close()
	h, err = history.Read(rd)
	return ev, h, err
}
