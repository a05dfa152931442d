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

// StreamOptions names the options of each stream that a history created on the wire, as the
// violations of [JetStream] do: "R3, file, max_msgs".
func StreamOptions(h *history.History) map[string]string {
	return jsmodel.Check(h, jsmodel.Options{}).Options
}
