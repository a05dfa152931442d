package discover_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/experiment"
)

func TestInitAndRunSayThatJetStreamIsOff(t *testing.T) {
	compose := func(keys string) string {
		return "-- compose.yaml --\nservices: {bus: {image: 'nats:2.14.3', volumes: ['./c:/c'], " + keys + "}}\n"
	}
	const pod = "-- bus.yaml --\nkind: Deployment\nmetadata: {name: bus}\n" +
		"spec: {template: {spec: {containers: [{image: 'nats:2.14.3'}]}}}\n"
	for name, tc := range map[string]struct {
		files string
		off   bool
	}{
		"no flags":           {compose(""), true},
		"only a port":        {compose("command: -p 4333"), true},
		"other flags":        {compose("command: -D"), true},
		"disabled in a file": {compose("command: -c /c") + "-- c --\njetstream: Disabled\n", true},
		"disabled by a flag": {compose("command: -c /c -js=false") + "-- c --\njetstream {}\n", true},
		"Kubernetes":         {pod, true},
		"configuration":      {"-- nats.conf --\nmax_payload: 1000\n", true},
		"enabled by a flag":  {compose("command: --jetstream"), false},
		"enabled in a file":  {compose("command: -c /c") + "-- c --\njetstream {}\n", false},
	} {
		t.Run(name, func(t *testing.T) {
			report := must(draftOf(t, tc.files).Write())
			if strings.Contains(fmt.Sprint(report.Notes), "JetStream on") != tc.off {
				t.Errorf("init says: %v", report.Notes)
			}
			notes := must(experiment.Read("chaos.yaml")).Notes()
			if strings.Contains(fmt.Sprint(notes), "jetstream is turned on") != tc.off {
				t.Errorf("a run says: %v", notes)
			}
		})
	}
}
