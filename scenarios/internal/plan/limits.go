package plan

import (
	"cmp"
	"fmt"
	"time"

	"github.com/unibus/unibus/faults"
)

// Limits of a plan. Workloads and faults limit their own parameters.
const (
	MaxBytes     = 16 << 20 // of a file with a plan
	maxObjects   = 2000
	maxWorkloads = 200
	maxSteps     = 20_000
	maxDuration  = 7 * 24 * time.Hour
)

// checkLimits is quick for a plan of any size.
func (p Plan) checkLimits() error {
	var ms Mistakes
	count := func(part Part, what string, n, limit int) {
		if n > limit {
			ms.add(part, limit, fmt.Errorf("there are %d %s, and the limit is %d", n, what, limit))
		}
	}
	count(InObjects, "streams and consumers", len(p.Objects), maxObjects)
	count(InWorkloads, "workloads", len(p.Workloads), maxWorkloads)
	count(InSteps, "steps", len(p.Steps), maxSteps)
	for i, s := range p.Steps {
		ms.add(InSteps, i, checkDuration(max(s.For, *cmp.Or(s.At, &s.For))))
	}
	if p.Random != nil {
		ms.add(InRandom, 0, checkDuration(p.Random.For))
	}
	ms.add(InChecks, 0, checkDuration(max(p.Checks.LongestWriteGap, p.Checks.Recovery)))
	return ms.err()
}

func checkDuration(d faults.Duration) error {
	if time.Duration(d) > maxDuration {
		return fmt.Errorf("%v is longer than the limit of %.0fh", d, maxDuration.Hours())
	}
	return nil
}
