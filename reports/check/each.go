package check

import (
	"github.com/unibus/unibus/reports/history"
	jsmodel "github.com/unibus/unibus/reports/internal/model"
)

// Failures judges h like [Spec.Run], but gives each broken promise a result of its own.
func (s Spec) Failures(h *history.History) (all []Result, err error) {
	c, err := s.checker()
	if err != nil {
		return nil, err
	}
	j, _ := c.judge(h) // a history that cannot be judged breaks no promise
	for _, v := range j.broken {
		if v.count > 0 {
			all = append(all, judgement{broken: []*violation{v}}.result())
		}
	}
	return all, nil
}

// Modelled returns what the model of [JetStream] sees in a history, apart from violations: the options of
// each stream by its name, such as "R3, file, max_msgs", and the kinds of situations that occurred.
func Modelled(h *history.History) (options map[string]string, states []string) {
	r := jsmodel.Check(h, jsmodel.Options{})
	return r.Options, r.States
}
