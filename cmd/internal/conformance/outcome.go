package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"strings"
)

// A status is an action of test2json that ends a test. It is empty for a test that did not run.
type status string

const (
	pass status = "pass"
	fail status = "fail"
	skip status = "skip"
)

// An outcome is how a test or subtest ended once.
type outcome struct {
	status   status
	messages []string
}

// A try is one run of a top-level test on one side.
type try struct {
	outcomes map[string]outcome // of the test and its subtests
	crash    string             // of a node; "" for none
}

// message matches the first line of what a test reports.
var message = regexp.MustCompile(`^\s+(\w+\.go:\d+: .*)|^(panic: .*)`)

// readOutcomes reads the events of test2json. A test that began and did not end has failed. One that
// fails only through its subtests has passed: they are judged by themselves.
func readOutcomes(t test, events []byte, processFailed bool) (map[string]outcome, error) {
	outcomes, ended := map[string]outcome{}, map[string]bool{}
	for line := range bytes.Lines(events) {
		var e struct {
			Action       status
			Test, Output string
		}
		if err := json.Unmarshal(line, &e); err != nil {
			return nil, fmt.Errorf("read the events of %s: %w", t.name(), err)
		}
		if e.Test == "" {
			continue
		}
		name := t.suite + "/" + e.Test
		o := outcome{cmp.Or(outcomes[name].status, fail), outcomes[name].messages}
		if e.Action == pass || e.Action == fail || e.Action == skip {
			o.status, ended[name] = e.Action, true
		}
		if m := message.FindStringSubmatch(e.Output); m != nil {
			o.messages = append(o.messages, m[1]+m[2])
		}
		outcomes[name] = o
	}
	if len(outcomes) == 0 {
		return nil, fmt.Errorf("%s did not start", t.name())
	}
	if processFailed && outcomes[t.name()].status != fail {
		outcomes[t.name()] = outcome{fail, []string{"the process failed after the test"}}
	}
	for name, o := range maps.Clone(outcomes) {
		for parent, p := range outcomes {
			if o.status == fail && strings.HasPrefix(name, parent+"/") && ended[parent] && len(p.messages) == 0 {
				outcomes[parent] = outcome{status: pass}
			}
		}
	}
	return outcomes, nil
}
