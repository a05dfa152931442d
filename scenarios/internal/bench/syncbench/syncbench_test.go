package syncbench

import (
	"strings"
	"testing"
	"time"
)

func TestTableHasTheMediansOfMeasuredLoads(t *testing.T) {
	interrupted := trial{disk: disk{delay: 2 * time.Millisecond}, loads: loads, syncMS: []float64{9, 2.5, 2.1},
		samples: map[string][]sample{"queue": {
			{{3000, 110}, {900, 100}, {8000, 70}},
			{{1000, 330}, {700, 300}, {9000, 50}},
			{{2000, 220}, {800, 200}, {7000, 60}},
		}}}
	const want = `With 2 ms added to each sync, a synced write takes 2.50 ms:

| row   | membershipd    | nats, always | nats, 2m      | disk's limit | rate ratio | CPU ratio |
| ---   | ---            | ---          | ---           | ---          | ---        | ---       |
| queue | 2,000 (220 µs) | 800 (200 µs) | 8,000 (60 µs) | 12,800       | 2.34       | 1.10      |
`
	if got := interrupted.result().Markdown(); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// The machine's speed differs between rounds, and must cancel out.
func TestRateRatioPairsTheRounds(t *testing.T) {
	var samples []sample
	for round, ratio := range []float64{0.9, 0.9, 0.8, 0.9, 0.9, 1} {
		speed := float64(1000 * (round + 1))
		samples = append(samples, sample{{ratio * speed, 1}, {speed, 1}, {speed, 1}})
	}
	const want = "0.90 (0.80 to 1.00)"
	if got := formatRatio(rowOf(loads[0], samples, 1).RateRatio); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSlowDiskIsNotMeasuredWithoutStrace(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	results, err := Run(t.Context(), Options{Rounds: 1}, Selection{Delays: []time.Duration{time.Millisecond}})
	if err != nil || len(results) != 1 || !strings.Contains(results[0].Markdown(), `not measured: exec: "strace"`) {
		t.Errorf("got %+v, %v", results, err)
	}
}
