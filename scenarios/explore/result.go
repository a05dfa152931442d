package explore

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/checkup"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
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
	// Checkup is what 'chaos check' says at the end; nil without [Target.Checkup].
	Checkup *checkup.Report

	checkups      Checkups // of this run
	build         string   // as "nats-server@v2.15.3", also for a source folder
	ofExperiment  bool     // the cluster and the clients are those of a user's experiment file
	logs          nodeLogs
	streamOptions map[string]string // see [check.Modelled]
	states        []string
	renamed       map[string]string // the ids of claims, by their former ones
	symptoms      map[Failure]symptom
	notExamined   []string               // as in the evidence
	warnings      []string               // what the traffic of an application suggests
	notTaken      []string               // the verb of each step that the harness could not take
	compared      map[Failure]comparison // with the baseline
	history       *history.History
	faultsBeganAt time.Time
}

// A Failure is a claim that does not hold.
type Failure struct {
	Claim  string `json:"claim"`
	Code   string `json:"code"`
	Detail string `json:"detail"`
}

// Name is the same for failures of the same claim with the same code. Their [Identity] tells them apart.
func (f Failure) Name() string { return f.Claim + "-" + f.Code }

// Like returns the failure with the same name as f, or nil.
func (r Result) Like(f Failure) *Failure { return r.find(f, func(Failure) bool { return true }) }

// find returns the first failure with the name of like that fits, or nil.
func (r Result) find(like Failure, fits func(Failure) bool) *Failure {
	like.Claim = cmp.Or(r.renamed[like.Claim], like.Claim)
	for i, f := range r.Failed {
		if f.Name() == like.Name() && fits(f) {
			return &r.Failed[i]
		}
	}
	return nil
}

// Cause describes for people what went wrong in one of the run's failures: the object, the kind of difference, and for
// a stall the nodes' last errors. It has no numbers, times, nodes or generated names. Failures are compared by their
// [Identity], never by this text.
func (r Result) Cause(f Failure) string { return r.symptoms[f].cause }

// Same returns the failure with the name and the identity of a finding, or nil. A finding without an identity
// matches any failure with its name.
func (r Result) Same(f Finding) *Failure {
	if r.Run.script != nil {
		return r.findSimilar(f)
	}
	return r.find(f.Failure, func(o Failure) bool { return f.Identity == nil || *f.Identity == r.symptoms[o].identity })
}

// findSimilar is [Result.Same] for a run with other faults or of another build: see [Identity.resembles].
func (r Result) findSimilar(f Finding) *Failure {
	return r.find(f.Failure, func(o Failure) bool { return r.resembles(o, f) })
}

func (r Result) resembles(own Failure, f Finding) bool {
	return f.Identity == nil || f.Identity.resembles(r.symptoms[own].identity)
}

// fail adds a failure for each cause that is new to the run. A known bug hides no other failure
// with the same cause. A stream that is wrong breaks many rules: only the gravest, which comes first, counts.
func (r *Result) fail(claim, code string, all ...symptom) {
	if r.symptoms == nil {
		r.symptoms = map[Failure]symptom{}
	}
	for _, s := range all {
		if s = s.withOptions(r.streamOptions); code == check.CodeAssertion && r.lostUnsynced(s) {
			continue
		}
		f := Failure{claim, code, s.detail}
		if !isAppClaim(claim) {
			s.errors = r.logs.recent(s.at)
			s = r.matchKnownBug(f, s)
		}
		if !slices.ContainsFunc(r.Failed, func(earlier Failure) bool { return r.covers(earlier, f, s) }) {
			r.Failed, r.symptoms[f] = append(r.Failed, f), s
		}
	}
}

// covers reports whether an earlier failure of the run makes it needless to report f, whose symptom is s.
func (r *Result) covers(earlier, f Failure, s symptom) bool {
	seen, knownBug := r.symptoms[earlier], r.Known(earlier)
	switch {
	case s.loss && !seen.loss: // the earlier failure may be excused
		return false
	case earlier == f:
		return true
	case s.stream != "" && seen.stream == s.stream && earlier.Claim == f.Claim && knownBug == "":
		return true // the stream is already known to be wrong
	case earlier.Name() != f.Name() || seen.identity != s.identity:
		return false
	case s.lossInExperiment:
		return knownBug == ""
	}
	return knownBug == s.known
}

// lostUnsynced reports whether membershipd has told of a loss in a stream with persist_mode async. A power
// failure may take such messages, and the model judges whether there was one.
func (r *Result) lostUnsynced(s symptom) bool {
	return strings.Contains(s.detail, "could not be repaired in full") &&
		strings.Contains(r.streamOptions[s.stream], "persist_mode")
}

// repeatsStall reports whether a rule of the model only says again that the cluster has not converged.
func (r *Result) repeatsStall(code string) bool {
	return slices.Contains([]string{"stream-stalled", "consumer-stalled", "copy-stalled", "consumer-diverged"}, code) &&
		slices.ContainsFunc(r.Failed, func(f Failure) bool { return f.Code == check.CodeNotConverged })
}

// HarnessClaim fails when the harness itself has an error. Such a run can be replayed like any other.
const HarnessClaim = "harness"

// judge checks all claims on the history that the harness has recorded.
func (r *Result) judge(w *simulation.World, job simulated.Job) error {
	ev, h, err := evidence(simulated.HarnessOf(w))
	if err != nil {
		return err
	}
	job.Unmask(&ev)
	return r.judgeRecord(ev, h, logsOf(w, h.Start))
}

func (r *Result) judgeRecord(ev reports.Evidence, h *history.History, logs nodeLogs) error {
	r.notExamined, r.build, r.logs, r.history = ev.NotExamined, buildOf(ev.Build), logs, h
	r.streamOptions, r.states = check.Modelled(h)
	r.renamed = map[string]string{}
	exited := false
	for _, c := range ev.Claims {
		r.Claims = append(r.Claims, c.ID)
		if c.FormerID != "" {
			r.renamed[c.FormerID] = c.ID
		}
		res, err := c.Spec.Run(h)
		for _, w := range res.Warnings {
			r.warnings = append(r.warnings, warning(c, w))
		}
		switch {
		case err != nil:
			return fmt.Errorf("check %s: %w", c.ID, err)
		case c.Information:
		case res.Verdict == check.Fail && c.ID == engine.ExitsClaim:
			var checker check.Exits
			if err := json.Unmarshal(c.Spec.Params, &checker); err != nil {
				return fmt.Errorf("check %s: %w", c.ID, err)
			}
			r.failExits(checker, h)
			exited = true
		case res.Verdict == check.Fail && c.Spec.Checker == (check.JetStream{}).Name():
			rules, err := c.Spec.Failures(h)
			if err != nil {
				return fmt.Errorf("check %s: %w", c.ID, err)
			}
			for _, rule := range rules {
				if !r.repeatsStall(rule.Code) {
					r.fail(c.ID, rule.Code, violations(rule)...)
				}
			}
		case res.Verdict == check.Fail && isAppClaim(c.ID):
			r.fail(c.ID, res.Code, appSymptom(c, res))
		case res.Verdict == check.Fail:
			r.fail(c.ID, res.Code, withHarm(c.Spec.Harm(res), symptoms(res, logs))...)
		case res.Verdict == check.Inconclusive:
			r.Open = append(r.Open, c.ID+": "+res.Code)
		}
	}
	if len(ev.Errors) > 0 && !exited { // a step that finds a server dead has an error too
		cause := withoutRunDetails(ev.Errors[0])
		r.fail(HarnessClaim, "error", symptom{detail: ev.Errors[0], cause: cause, identity: Identity{Quote: cause}})
	}
	for _, e := range h.Events {
		if verb, ok := e.Data[plan.KeySkippedStep].(string); ok {
			r.notTaken = append(r.notTaken, verb)
		}
		if len(r.Open) > 0 && e.Kind == "note" && e.Name == "scenario stopped early" {
			r.Open = append(r.Open, "stopped early: "+withoutRunDetails(e.Detail))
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
	h, err = readHistory(harness.Root.Read(path.Join(simulated.OutDir, ev.Scenario, bundle.HistoryFile)))
	return ev, h, err
}

// readHistory decodes a history file, given the result of reading it.
func readHistory(compressed []byte, err error) (*history.History, error) {
	if err != nil {
		return nil, fmt.Errorf("read the history: %w", err)
	}
	rd, err := zstd.NewReader(bytes.NewReader(compressed), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, fmt.Errorf("read the history: %w", err)
	}
	defer rd.Close()
	return history.Read(rd)
}
