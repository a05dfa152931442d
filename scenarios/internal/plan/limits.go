package plan

import (
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/workload"
)

// Limits of a plan. Workloads, faults and steps limit their own parameters.
const (
	MaxBytes     = 16 << 20 // of a file with a plan
	maxObjects   = 2000
	MaxWorkloads = 200
	maxSteps     = 20_000
	maxDuration  = 24 * time.Hour
	maxBound     = 1_000_000 * time.Hour // of a check: a very long one turns it off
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
	count(InWorkloads, "workloads", len(p.Workloads), MaxWorkloads)
	count(InSteps, "steps", len(p.Steps), maxSteps)
	for i, o := range p.Objects {
		ms.add(InObjects, i, checkWellFormed(o))
	}
	if p.Random != nil {
		ms.add(InRandom, 0, checkDuration(p.Random.For, maxDuration))
	}
	ms.add(InChecks, 0, checkDuration(max(p.Checks.LongestWriteGap, p.Checks.LongestDeliveryGap, p.Checks.Recovery),
		maxBound))
	return ms.err()
}

func checkDuration(d faults.Duration, limit time.Duration) error {
	if time.Duration(d) > limit {
		return fmt.Errorf("%v is longer than the limit of %.0fh", d, limit.Hours())
	}
	return nil
}

// objectName matches the names that nats-server takes for streams and consumers.
var objectName = regexp.MustCompile(`^[^\s.*>/\\]{1,255}$`)

// checkWellFormed refuses what all other checks take for granted.
func checkWellFormed(o workload.Object) error {
	names := []string{o.Stream}
	if o.ConsumerConfig != nil && load.ConsumerName(o) != "" {
		names = append(names, load.ConsumerName(o))
	}
	for _, name := range names {
		if !objectName.MatchString(name) {
			return fmt.Errorf(`%.60q cannot name a stream or consumer: use up to 255 characters, and no space . * > / \`, name)
		}
	}
	if o.StreamConfig != nil && slices.Contains(o.StreamConfig.Sources, nil) {
		return fmt.Errorf("a source of %s is empty", o.Stream)
	}
	return nil
}
