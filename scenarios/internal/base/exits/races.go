package exits

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
)

// maxRaceFrames is how many calls of each access a race names.
const maxRaceFrames = 3

// access matches the line above each of the two stacks in a report of the race detector.
var access = regexp.MustCompile(`(?m)^((?:Previous )?(?i:(?:atomic )?(?:read|write))) at 0x\w+ by .*:\r?$`)

// Races returns one line for each different report of Go's race detector in a log:
//
//	write in server.(*raft).run (raft.go:12); previous read in server.(*raft).State (raft.go:34)
func Races(log []byte) (races []string) {
	for _, report := range bytes.Split(log, []byte("WARNING: DATA RACE"))[1:] {
		report, _, _ = bytes.Cut(report, []byte("=================="))
		var accesses []string
		for _, m := range access.FindAllSubmatchIndex(report, 2) {
			accesses = append(accesses, strings.ToLower(string(report[m[2]:m[3]]))+" in "+topFrames(report[m[1]:]))
		}
		race := strings.Join(accesses, "; ")
		if race == "" {
			race = "the report is cut off"
		}
		if !slices.Contains(races, race) {
			races = append(races, race)
		}
	}
	return races
}

// topFrames reads the stack that text begins with. The detector indents it otherwise than a panic.
func topFrames(text []byte) string {
	stack, _, _ := strings.Cut(string(text), "\n\n")
	found := strings.Split(frames([]byte(strings.NewReplacer("\n      ", "\n\t", "\n  ", "\n").Replace(stack))), "\n")
	if found[0] == "" {
		return "an unknown function"
	}
	return strings.Join(found[:min(len(found), maxRaceFrames)], " < ")
}
