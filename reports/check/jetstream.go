package check

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	jsmodel "github.com/unibus/unibus/reports/internal/model"
)

// JetStream demands that a model of JetStream and of core NATS allows every answer and every
// delivery that was recorded as it was on the wire.
type JetStream struct {
	Version string `json:"version,omitempty"` // of nats-server; "" for the newest
}

// Name implements Checker.
func (JetStream) Name() string { return "jetstream" }

func (c JetStream) judge(h *history.History) (judgement, error) {
	report := jsmodel.Check(h, jsmodel.Options{Version: c.Version})
	var j judgement
	checks := 0
	for _, rule := range jsmodel.Rules() {
		checks += report.Examined[rule]
		broken := &violation{code: rule.Code, promise: rule.Promise}
		for _, v := range report.Violations {
			if v.Rule == rule {
				broken.add(moment{v.At, v.Ops}, "%s", v.Text)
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

func (JetStream) corruptions() []Corruption { return nil }
