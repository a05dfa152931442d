package probation

import (
	"testing"
	"time"
)

func TestARestartNeedsANewComparison(t *testing.T) {
	earlier := time.Now().Add(-time.Second)
	r := &replica{startedAt: earlier}
	agrees := func(time.Time) bool { return r.result() == Agrees }

	r.recordResult(earlier, Agrees)
	if r.endIf(func(since time.Time) bool { return agrees(since) && r.restartAfterMissedUpdate() }) {
		t.Fatal("the probation ends although it was restarted during the decision")
	}
	r.recordResult(earlier, Agrees)
	if r.endIf(agrees) {
		t.Fatal("a comparison from before the restart ends the probation")
	}
	r.recordResult(time.Now(), Agrees)
	if !r.endIf(agrees) || r.endIf(agrees) {
		t.Fatal("a new comparison does not end the probation exactly once")
	}
	if r.restartAfterMissedUpdate() {
		t.Error("a probation restarts during its release")
	}
}
