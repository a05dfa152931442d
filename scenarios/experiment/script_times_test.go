package experiment_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

func TestARelativeTimeCountsFromItsStep(t *testing.T) {
	const late = "consumer: {stream: S, name: %s, deliver_policy: by_start_time, opt_start_time: 5s ago}"
	f, err := readScript(t, fmt.Sprintf(late, "a"), "edit-consumer: {target: a, set: {max_deliver: 3}}",
		fmt.Sprintf(late, "b"), "stream: {name: M, mirror: {name: S, opt_start_time: now}}",
		"request: {subject: $JS.API.CONSUMER.PAUSE.S.a, body: {pause_until: in 1h}}")
	if err != nil {
		t.Fatal(err)
	}
	steps := f.Plan().Script.Steps[2:]
	synctest.Test(t, func(t *testing.T) { // the clock begins at midnight, and a step is sent every minute
		times := script.Times{}
		for i, want := range []string{"T23:59:55Z", "T23:59:55Z", "T00:01:55Z", "T00:03:00Z", "T01:04:00Z"} {
			if got := times.Resolve(steps[i].Data); !strings.Contains(got, want) {
				t.Errorf("step %d sends %s, want the time %s", i+1, got, want)
			}
			<-time.After(time.Minute)
		}
	})
}

func TestARelativeTimeIsRefusedWhereNoStepSendsIt(t *testing.T) {
	if _, err := readScript(t, "{info: S, want: {created: {at_least: 5s ago}}}"); !strings.Contains(fmt.Sprint(err),
		"must be a date") {
		t.Errorf("in a want: %v", err)
	}
	_, err := read(t, "streams: [{name: S}]\nconsumers: [{stream: S, name: c, opt_start_time: 5s ago}]")
	if !strings.Contains(fmt.Sprint(err), "opt_start_time cannot be") {
		t.Errorf("without a script: %v", err)
	}
}
