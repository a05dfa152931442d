package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	jsmodel "github.com/unibus/unibus/reports/internal/model"
)

// JetStream demands that a model of JetStream and of core NATS allows every answer and every
// delivery that was recorded as it was on the wire.
type JetStream struct {
	Version string `json:"version,omitempty"` // of nats-server; "" for the newest
	// Unsynced says that servers acknowledge writes before they sync them. A power failure of a
	// majority may then lose messages.
	Unsynced bool `json:"unsynced,omitempty"`
	// Quotas says that the account or the servers limit storage or assets. Mirrors, sources and schedules
	// may then stall.
	Quotas bool `json:"quotas,omitempty"`
}

// Name implements Checker.
func (JetStream) Name() string { return "jetstream" }

func (c JetStream) options() jsmodel.Options {
	return jsmodel.Options{Version: c.Version, Unsynced: c.Unsynced, Quotas: c.Quotas}
}

func (c JetStream) judge(h *history.History) (judgement, error) {
	report := jsmodel.Check(h, c.options())
	var j judgement
	checks := 0
	for _, rule := range jsmodel.Rules() {
		checks += report.Examined[rule]
		broken := &violation{code: rule.Code, promise: rule.Promise}
		for _, v := range report.Violations {
			if v.Rule == rule {
				broken.add(moment{time: v.At, ops: v.Ops}, "%s", v.Text)
			}
		}
		if broken.count > 0 {
			broken.reason = broken.seen[0].Text
			j.broken = append(j.broken, broken)
		}
	}
	j.figures = []Figure{count("checks", checks), count("rules", len(report.Examined))}
	j.doubt = tooFew(CodeTooFewOps, checks, 1, "answers could be judged")
	j.pass = fmt.Sprintf("The model allows all that clients saw: %d checks of %d of its %d rules.", checks,
		len(report.Examined), len(jsmodel.Rules()))
	for _, open := range slices.Compact(report.NotExamined) {
		j.pass += " Not examined: " + open
	}
	return j, nil
}

func (c JetStream) corruptions() []Corruption {
	const needs = "a get of an acknowledged message that nothing may have removed"
	var firm []int64
	judged := false
	// changeGet gives another answer to a get that has only one right answer.
	changeGet := func(what string, answer func(was string) string) corruptFunc {
		return func(h *history.History, rng *rand.Rand) string {
			if !judged {
				firm, judged = jsmodel.Check(h, c.options()).Firm, true
				slices.Sort(firm)
			}
			return change(rng, &h.Ops, func(op *history.Op) bool {
				_, found := slices.BinarySearch(firm, op.ID)
				return found
			}, func(op *history.Op) string {
				wire := *op.Wire
				wire.Answers = slices.Clone(wire.Answers)
				wire.Answers[0].Data, op.Wire = answer(wire.Answers[0].Data), &wire
				return fmt.Sprintf("%s the message that operation %d got", what, op.ID)
			})
		}
	}
	return []Corruption{
		{"lose-message", Fail, CodeAckedMissing, needs, changeGet("removed", func(string) string {
			return `{"error":{"code":404,"err_code":10037,"description":"no message found"}}`
		})},
		{"change-payload", Fail, "content-changed", needs, changeGet("changed", func(was string) string {
			return strings.TrimSuffix(was, "}}") + `,"data":"AAAA"}}` // the last of two fields counts
		})},
	}
}
