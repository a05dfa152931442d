package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// The conformance run executes the tests of nats.go on membershipd and on plain nats-server, the control. This file
// reads the list of tests whose results are known to differ.

// differencesPage is the document whose table defines the expected differences.
const differencesPage = "docs/clients.md"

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

// row matches a table row, and captures the test's name, the regular expression for its message, and the reason.
var row = regexp.MustCompile("^\\| `([^`]+)` \\| `([^`]+)` \\| (\\S.*) \\|$")

// readDifferences parses the table under "Expected differences" in the text of differencesPage.
func readDifferences(page string) (differences, error) {
	const heading = "\n## Expected differences\n"
	_, section, found := strings.Cut(page, heading)
	if !found {
		return nil, fmt.Errorf("%s lacks the heading %q", differencesPage, strings.TrimSpace(heading))
	}
	section, _, _ = strings.Cut(section, "\n## ")
	_, table, _ := strings.Cut(section, "---|\n")
	listed := differences{}
	for line := range strings.SplitSeq(table, "\n") {
		if line == "" {
			break
		}
		cells := row.FindStringSubmatch(line)
		if cells == nil || listed[cells[1]] != (difference{}) {
			return nil, fmt.Errorf("%s: each row needs a `test` of its own, a `message` and a reason: %s", differencesPage, line)
		}
		message, err := regexp.Compile(cells[2])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", differencesPage, err)
		}
		listed[cells[1]] = difference{message: message, reason: cells[3]}
	}
	return listed, nil
}
