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

// Size limits of a plan. Workloads, faults and steps enforce the limits of their own parameters.
const (
	MaxBytes     = 16 << 20 // the size of a plan file
	maxObjects   = 2000
	MaxWorkloads = 200
	maxSteps     = 20_000
	maxDuration  = 24 * time.Hour
	maxThreshold = 1_000_000 * time.Hour // for a duration in Checks; huge, so that users can disable a check
)

// checkLimits rejects oversized and malformed plans. It runs before the other checks, and is fast for a plan of any
// size.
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
		maxThreshold))
	return ms.err()
}

func checkDuration(d faults.Duration, limit time.Duration) error {
	if time.Duration(d) > limit {
		return fmt.Errorf("%v is longer than the limit of %.0fh", d, limit.Hours())
	}
	return nil
}

// objectName matches the stream and consumer names that nats-server accepts.
var objectName = regexp.MustCompile(`^[^\s.*>/\\]{1,255}$`)

// checkWellFormed rejects invalid names and nil sources, which the other checks assume cannot occur.
func checkWellFormed(o workload.Object) error {
	names := []string{o.Stream}
	if o.ConsumerConfig != nil && load.ConsumerName(o) != "" {
		names = append(names, load.ConsumerName(o))
	}
	for _, name := range names {
		if !objectName.MatchString(name) {
			return fmt.Errorf(`%.60q cannot name a stream or consumer: use 1 to 255 characters, `+
				`without whitespace or any of . * > / \`, name)
		}
	}
	if o.StreamConfig != nil && slices.Contains(o.StreamConfig.Sources, nil) {
		return fmt.Errorf("a source of %s is empty", o.Stream)
	}
	return nil
}
