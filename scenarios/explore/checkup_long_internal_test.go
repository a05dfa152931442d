//go:build long

package explore

import (
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster/program"
)

func TestCheckIsCriticalOnlyOfTheRunThatEndsStuck(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	s, err := Prepare(t.Context(), Target{Build: "nats-server@" + program.LatestServer, Checkup: true}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for outage, want := range map[time.Duration]Checkups{time.Second: {Well: 1}, time.Hour: {Broken: 1}} {
		run := Run{Start: Start{Seed: 1, Workloads: []string{"publish"}, FaultsFor: Offset(2 * time.Second)},
			Reseeds: []Reseed{{}},
			Steps:   []engine.StepSpec{isolateFromAll("n2", Offset(outage)), isolateFromAll("n3", Offset(outage))}}
		for res, err := range Variations(t.Context(), s, run, 1) {
			if err != nil || res.checkups != want || res.Checkup.Streams == 0 {
				t.Errorf("without a majority for %v: %v\n%+v\n%+v (%v)", outage, res.checkups, res.Failed, res.Checkup, err)
			}
		}
	}
}
