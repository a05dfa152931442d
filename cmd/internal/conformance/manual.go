package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// manual is the page whose table is the only list of expected differences.
const manual = "sut/membershipd/CONFORMANCE.md"

// A difference is a test that passes on the control, and fails on the daemon with a known message.
type difference struct {
	message *regexp.Regexp
	reason  string
}

// differences are listed by the name of the test or subtest.
type differences map[string]difference

// explains reports whether a failed test has reported this difference, and nothing else.
func (d difference) explains(messages []string) bool {
	return d.message != nil && len(messages) > 0 &&
		!slices.ContainsFunc(messages, func(m string) bool { return !d.message.MatchString(m) })
}

var row = regexp.MustCompile("^\\| `([^`]+)` \\| `([^`]+)` \\| (\\S.*) \\|$")

func readDifferences(page string) (differences, error) {
	const heading = "\n## Expected differences\n"
	_, section, found := strings.Cut(page, heading)
	if !found {
		return nil, fmt.Errorf("%s lacks the heading %q", manual, strings.TrimSpace(heading))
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
			return nil, fmt.Errorf("%s: each row needs a `test` of its own, a `message` and a reason: %s", manual, line)
		}
		message, err := regexp.Compile(cells[2])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", manual, err)
		}
		listed[cells[1]] = difference{message, cells[3]}
	}
	return listed, nil
}
