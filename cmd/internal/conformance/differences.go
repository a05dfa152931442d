package main

import (
	"fmt"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"
)

// The conformance run executes the tests of nats.go on membershipd and on plain nats-server, the control. This file
// reads the list of tests whose results are known to differ.

// differencesFile lists the expected differences. Its path starts at the repository root.
const differencesFile = "cmd/internal/conformance/differences.yaml"

// difference describes a test that is expected to pass on the control, and to fail on membershipd with a known
// message.
type difference struct {
	message *regexp.Regexp
	reason  string
}

// differences maps test and subtest names to their expected difference.
type differences map[string]difference

// explains reports whether a failed test has messages and all of them match the expected difference.
func (d difference) explains(messages []string) bool {
	return d.message != nil && len(messages) > 0 &&
		!slices.ContainsFunc(messages, func(m string) bool { return !d.message.MatchString(m) })
}

// readDifferences parses the content of differencesFile.
func readDifferences(content []byte) (differences, error) {
	var entries map[string]struct{ Message, Reason string } // the decoder refuses a test that is listed twice
	if err := yaml.Unmarshal(content, &entries); err != nil {
		return nil, fmt.Errorf("%s: %w", differencesFile, err)
	}
	listed := differences{}
	for test, entry := range entries {
		if entry.Message == "" || entry.Reason == "" {
			return nil, fmt.Errorf("%s: %s needs a message and a reason", differencesFile, test)
		}
		message, err := regexp.Compile(entry.Message)
		if err != nil {
			return nil, fmt.Errorf("%s: %s: %w", differencesFile, test, err)
		}
		listed[test] = difference{message: message, reason: entry.Reason}
	}
	return listed, nil
}
