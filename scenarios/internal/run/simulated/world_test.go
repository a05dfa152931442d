package simulated_test

import (
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

func TestOnlyABusyApplicationEndsARun(t *testing.T) {
	w, job := simulation.New(nil, 1, 2, simulation.LAN), simulated.Job{Apps: make([]app.Machine, 1)}
	w.Machines[0].CPUTime, w.Machines[1].CPUTime = time.Hour, time.Second
	if simulated.CheckLoad(w, job) == nil {
		t.Error("a second of work at once is accepted")
	}
	if w.Run(time.Minute); simulated.CheckLoad(w, job) != nil {
		t.Error("a second of work in a minute is refused")
	}
}
