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

// This file turns the output of one nats.go test into outcomes. Each test runs on two sides, membershipd and plain
// nats-server, and verdict.go compares the outcomes.

// status is the test2json action that ended a test. It is empty if the test did not run.
type status string

const (
	pass status = "pass"
	fail status = "fail"
	skip status = "skip"
)

// outcome is the result of a test or subtest in one attempt.
type outcome struct {
	status   status
	messages []string
}

// attempt is one run of a top-level test on one side.
type attempt struct {
	outcomes map[string]outcome // by test or subtest name
	crash    string             // describes a node's crash; "" if there was none
}

// message matches the first line of a test's log message, or a panic.
var message = regexp.MustCompile(`^\s+(\w+\.go:\d+: .*)|^(panic: .*)`)

// readOutcomes parses test2json events into an outcome for the test and each subtest. A test that started but did
// not finish counts as failed. A test that failed only because of its subtests counts as passed, since each subtest
// gets its own verdict. processFailed says that the test binary exited with an error.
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
		if e.Test == "" { // an event about the whole package
			continue
		}
		name := t.suite + "/" + e.Test
		// A test counts as failed until an event ends it.
		o := outcome{status: cmp.Or(outcomes[name].status, fail), messages: outcomes[name].messages}
		if e.Action == pass || e.Action == fail || e.Action == skip {
			o.status = e.Action
			ended[name] = true
		}
		if m := message.FindStringSubmatch(e.Output); m != nil {
			o.messages = append(o.messages, m[1]+m[2]) // only one of the two groups has matched
		}
		outcomes[name] = o
	}
	if len(outcomes) == 0 {
		return nil, fmt.Errorf("%s did not start", t.name())
	}
	if processFailed && outcomes[t.name()].status != fail {
		outcomes[t.name()] = outcome{status: fail, messages: []string{"the process failed after the test"}}
	}
	// Pass each ancestor of a failed subtest that ended and logged nothing itself. The clone keeps the original statuses
	// while the loop changes them.
	for name, o := range maps.Clone(outcomes) {
		for parent, p := range outcomes {
			if o.status == fail && strings.HasPrefix(name, parent+"/") && ended[parent] && len(p.messages) == 0 {
				outcomes[parent] = outcome{status: pass}
			}
		}
	}
	return outcomes, nil
}
