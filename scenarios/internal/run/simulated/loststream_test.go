//go:build long

package simulated_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
)

func TestEachWorkloadBlamesTheFaultThatEmptiedItsStream(t *testing.T) {
	const (
		stream = "streams: [{name: S, subjects: [s.>], storage: memory"
		bucket = "buckets: [{name: S, storage: memory"
		faults = `
faults: [{fault: pause, target: n1, for: 2s}, {fault: kill, target: all}, {fault: wait, for: 15s},
  {fault: restart, target: n2}]`
	)
	sim := newPlayer(t)
	for name, c := range map[string]struct{ object, load, code string }{
		"append":             {stream, "append", check.CodeStreamReset},
		"queue":              {stream + ", retention: workqueue", "work-queue", check.CodeStreamReset},
		"queue with a limit": {stream + ", retention: workqueue, max_age: 1h", "work-queue", check.CodeStreamReset},
		"keys":               {bucket, "key-removal", check.CodeStreamReset},
		"objects":            {bucket + ", kind: object-store", "objects", check.CodeAckedMissing}, // no sequences
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, _ := sim.play(t, c.object+"}]\nload: [{do: "+c.load+", to: S, rate: 2}]"+faults, 1)
			failures := p.Failures()
			if len(failures) == 0 {
				t.Fatalf("%s: %s", p.Status, p.Why)
			}
			first := failures[0]
			onlyTheKill := strings.HasPrefix(first.Fault, "kill[") && !strings.Contains(first.Fault, "restart[")
			if first.Code != c.code || !onlyTheKill || !strings.Contains(first.Fix, "Give it file storage") {
				t.Errorf("got %+v\nwant %s, by the kill alone, and the advice of file storage", first, c.code)
			}
		})
	}
}
