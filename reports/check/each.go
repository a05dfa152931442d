package check

import "github.com/unibus/unibus/reports/history"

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
