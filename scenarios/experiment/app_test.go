package experiment_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/sut/cluster"
)

func TestStepsAroundTheApplication(t *testing.T) {
	for file, parts := range map[string][]string{
		"app: {run: x}\naim: false\nfaults: [{fault: kill}]\nchecks: {app_start: 2m}": {
			"wait up to 2m0s until the application is connected\nmark faults\n",
			"watch the application\nevery client recovers", "1m0s until the application works again\nmark faults-end"},
		"app: {run: x}": {"connected\nkill each client at every crash point\ndeliver-twice\n",
			"cut-app for 12s\nredeliver unacknowledged messages\nmark faults\n"},
		"app: {name: a, run: x, instances: 2}\nfaults: [{fault: kill-app, target: a-2}]": {"kill-app on a-2 for 5s"},
		"app: {name: a, run: x}\nfaults: [{fault: pause, target: a}, {fault: pause, target: n1}]": {
			"pause-app on a for 5s", "pause on nodes n1"},
		"compose: .\nverify: {in: db, run: x}\nfaults: [{fault: kill, target: db}, {fault: isolate, target: my_cache}]": {
			"cut off the services that 'verify' reads\ndeliver-twice", "kill-app on db for 5s", "cut-app on my_cache"},
	} {
		f, err := experiment.Read(write(t, file))
		if err != nil {
			t.Fatal(err)
		}
		r, err := engine.Planned(f.Scenario(), cluster.NATSServer, 1, false)
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range parts {
			if plan := strings.Join(r.StepNames(), "\n"); !strings.Contains(plan, part) {
				t.Errorf("the plan lacks %q:\n%s", part, plan)
			}
		}
	}
}

func TestMistakesAboutApplications(t *testing.T) {
	for file, want := range map[string]string{
		"app: {name: a}":                                                `needs the key "run"`,
		"app: {run: x, go: .}":                                          "not both",
		"app: {go: nowhere}":                                            "is not a folder",
		"app: {run: x, from: n9}":                                       "no node and no cluster n9",
		"app: {run: x, instances: 1000000000}":                          "32",
		"apps: [{run: x}, {run: y}]":                                    "is taken",
		"faults: [{fault: cut-app}]":                                    "has no 'app'",
		"follows: [{each: a, leads_to: b, by: id}]":                     "has no 'app'",
		"app: {run: x}\nfaults: [{fault: cut-app, target: shop}]":       "no application shop",
		"app: {run: x}\nfaults: [{fault: wipe, target: application}]":   "use kill-app",
		"compose: .\nfaults: [{fault: kill, target: n9}]":               "target \"n9\"",
		"app: {run: x}\nfollows: [{each: a.*, leads_to: a.b, by: id}]":  "its own effect",
		"app: {run: x}\nfollows: [{each: a, leads_to: b, by: token 0}]": "counted from 1",
	} {
		if _, err := experiment.Read(write(t, file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", file, err, want)
		}
	}
}
