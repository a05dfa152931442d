package check

import (
	"github.com/unibus/unibus/reports/history"
	jsmodel "github.com/unibus/unibus/reports/internal/model"
)

// Failures checks h and returns a separate result for each kind of violation. Unlike [Spec.Run], it
// does not allow for machine stalls or reject a self-contradictory history.
func (s Spec) Failures(h *history.History) (all []Result, err error) {
	c, err := s.checker()
	if err != nil {
		return nil, err
	}
	j, _ := c.judge(h) // an inconclusive history has no violations
	for _, v := range j.violations {
		if v.count > 0 {
			all = append(all, judgement{violations: []*violation{v}}.result())
		}
	}
	return all, nil
}

// Modelled returns what a history covers according to the model behind [JetStream]: each stream's
// options by stream name, such as "R3, file, max_msgs", and the kinds of situation that occurred.
func Modelled(h *history.History) (options map[string]string, states []string) {
	r := jsmodel.Check(h, jsmodel.Options{})
	return r.Options, r.States
}
