package exits

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
)

// maxRaceFrames is how many stack frames are shown for each of a race's two memory accesses.
const maxRaceFrames = 3

// accessHeader matches the line above each of the two stacks in a race detector report, and captures the kind of
// access, such as "Previous read".
var accessHeader = regexp.MustCompile(`(?m)^((?:Previous )?(?i:(?:atomic )?(?:read|write))) at 0x\w+ by .*:\r?$`)

// Races summarizes each distinct report of Go's race detector in a log as one line:
//
//	write in server.(*raft).run (raft.go:12); previous read in server.(*raft).State (raft.go:34)
func Races(log []byte) (races []string) {
	for _, report := range bytes.Split(log, []byte("WARNING: DATA RACE"))[1:] {
		report, _, _ = bytes.Cut(report, []byte("=================="))
		var accesses []string
		for _, m := range accessHeader.FindAllSubmatchIndex(report, 2) {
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

// topFrames returns the innermost frames of the stack at the start of text, joined by " < ". The race detector indents
// frames differently from a panic, so they are converted to the format that frames parses.
func topFrames(text []byte) string {
	stack, _, _ := strings.Cut(string(text), "\n\n")
	found := strings.Split(frames([]byte(strings.NewReplacer("\n      ", "\n\t", "\n  ", "\n").Replace(stack))), "\n")
	if found[0] == "" {
		return "an unknown function"
	}
	return strings.Join(found[:min(len(found), maxRaceFrames)], " < ")
}
