package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	jsmodel "github.com/unibus/unibus/reports/internal/model"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file adapts the JetStream model (package model) to the Checker interface, which runs it on a recorded history.

// JetStream checks the history against a model of JetStream and core NATS. The model must allow
// every response and delivery that was recorded in wire form (see [history.Wire]). Each violated
// rule is reported under the rule's own code, and a passing result lists what the model could not
// check.
type JetStream struct {
	Version string `json:"version,omitempty"` // of nats-server; "" for the newest
	// Unsynced means that the servers ack writes before syncing them, so a power failure on a majority
	// of nodes may lose messages.
	Unsynced bool `json:"unsynced,omitempty"`
	// SyncSeconds is the servers' sync interval, or 0 for nats-server's default. Messages older than
	// the interval must survive a power failure.
	SyncSeconds float64 `json:"sync_seconds,omitempty"`
	// Quotas means that the account or the servers limit storage or the number of streams and
	// consumers. Mirrors, sources and schedules may then stall.
	Quotas bool `json:"quotas,omitempty"`
	// NoLoss means that no fault excuses a loss of data. Otherwise a stream may lose what a quorum of its replicas has
	// lost, such as the messages of a memory stream whose nodes were killed.
	NoLoss bool `json:"no_loss,omitempty"`
	// StreamPrefix restricts the check to streams whose names have this prefix, and to their
	// consumers.
	StreamPrefix string `json:"stream_prefix,omitempty"`
}

// For [JetStream] to check the advisories for messages that reach max_deliver, a client must subscribe to
// MaxDeliveriesAdvisories at least AdvisoryDelay nanoseconds before the first delivery, and stay subscribed for as long
// after the last consumer info.
const (
	MaxDeliveriesAdvisories = jsmodel.MaxDeliveriesAdvisories
	AdvisoryDelay           = semantics.MaxPropagationDelay
)

// Name implements Checker.
func (JetStream) Name() string { return "jetstream" }

func (c JetStream) options() jsmodel.Options {
	return jsmodel.Options{Version: c.Version, Unsynced: c.Unsynced, Quotas: c.Quotas, StreamPrefix: c.StreamPrefix,
		NoLoss: c.NoLoss, SyncInterval: time.Duration(c.SyncSeconds * float64(time.Second))}
}

func (c JetStream) judge(h *history.History) (judgement, error) {
	report := jsmodel.Check(h, c.options())
	var j judgement
	checks := 0
	for _, rule := range jsmodel.Rules() {
		checks += report.Examined[rule]
		ofRule := &violation{code: rule.Code, promise: rule.Promise}
		for _, v := range report.Violations {
			if v.Rule == rule {
				ofRule.add(moment{time: v.At, ops: v.Ops}.about(About{Facts: v.Facts, Quote: v.Quote}), "%s", v.Text)
			}
		}
		if ofRule.count > 0 {
			ofRule.reason = ofRule.witnesses[0].Text // the first occurrence describes the violation
			j.violations = append(j.violations, ofRule)
		}
	}
	j.figures = []Figure{count("checks", checks), count("rules", len(report.Examined))}
	j.whyInconclusive = tooFew(CodeTooFewOps, checks, 1, "responses could be checked")
	j.passReason = fmt.Sprintf("Everything that the clients saw is valid JetStream behaviour: %s of %d of the %d rules.",
		text.Count(checks, "{check|checks}"), len(report.Examined), len(jsmodel.Rules()))
	for _, unchecked := range slices.Compact(report.NotExamined) {
		j.passReason += " Not checked: " + unchecked
	}
	return j, nil
}

// corruptions returns the self-tests, which damage a passing history to show that the checker notices.
func (c JetStream) corruptions() []Corruption {
	const needs = "a get of an acknowledged message that nothing may have removed"
	var report *jsmodel.Report // running the model is costly, so the self-tests share its report on the intact history
	reportOn := func(h *history.History) *jsmodel.Report {
		if report == nil {
			report = new(jsmodel.Check(h, c.options()))
		}
		return report
	}
	// changeGet corrupts the response to one such get in every stream. If the model overlooks one of
	// the changes, only that change is kept, so that the self-test fails. The detected changes would
	// otherwise mask it.
	changeGet := func(what string, answer func(was string) string) corruptFunc {
		return func(h *history.History, rng *rand.Rand) string {
			candidates := reportOn(h).DeterminedGets // per stream, the gets that have only one correct response
			if len(candidates) == 0 {
				return ""
			}
			var gets []int64
			for _, ofStream := range candidates {
				gets = append(gets, ofStream[rng.IntN(len(ofStream))])
			}
			missed := slices.Clone(gets)
			for _, v := range jsmodel.Check(withAnswers(*h, gets, answer), c.options()).Violations {
				missed = slices.DeleteFunc(missed, func(id int64) bool { return slices.Contains(v.Ops, id) })
			}
			if len(missed) > 0 {
				gets = missed[:1]
			}
			*h = *withAnswers(*h, gets, answer)
			return fmt.Sprintf("%s one message of each stream, as the operations %v got it", what, gets)
		}
	}
	all := []Corruption{
		{Name: "lose-message", Verdict: Fail, Code: CodeAckedMissing, Needs: needs,
			Apply: changeGet("removed", func(string) string {
				return `{"error":{"code":404,"err_code":10037,"description":"no message found"}}`
			})},
		{Name: "change-payload", Verdict: Fail, Code: "content-changed", Needs: needs,
			Apply: changeGet("changed", func(was string) string {
				return strings.TrimSuffix(was, "}}") + `,"data":"AAAA"}}` // the last duplicate JSON key wins
			})},
	}
	for _, kind := range jsmodel.ForgeryKinds(c.options()) {
		all = append(all, Corruption{Name: kind.Name, Verdict: Fail, Code: kind.Rule.Code, Needs: kind.Needs,
			Apply: func(h *history.History, rng *rand.Rand) string {
				forgeries := reportOn(h).Forgeries
				i := pick(rng, forgeries, func(f *jsmodel.Forgery) bool { return f.Kind == kind })
				if i < 0 {
					return ""
				}
				forgeries[i].Apply(h)
				return forgeries[i].Note
			}})
	}
	return all
}

// withAnswers returns a copy of h in which answer has rewritten the first response of each listed
// operation.
func withAnswers(h history.History, ids []int64, answer func(was string) string) *history.History {
	changeAll(&h.Ops, func(op *history.Op) bool { return slices.Contains(ids, op.ID) }, func(op *history.Op) {
		wire := *op.Wire // copy, because the original history shares it
		wire.Answers = slices.Clone(wire.Answers)
		wire.Answers[0].Data = answer(wire.Answers[0].Data)
		op.Wire = &wire
	})
	return &h
}
