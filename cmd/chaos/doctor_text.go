package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/unibus/unibus/reports/text"
)

// This file prints the result of 'chaos doctor', which examines this machine and tells the user which faults and
// scenarios it can run, and what is missing for the others. doctor.go performs the examination.

func (f finding) mark() string {
	if f.OK {
		return "ok"
	}
	return "NO"
}

// findings returns the result of every check: first the machine checks, then one for each fault and scenario.
func (x examination) findings() []finding {
	findings := slices.Clone(x.machine)
	for _, a := range slices.Concat(x.faults, x.scenarios) {
		findings = append(findings, a.finding)
	}
	return findings
}

// printAll prints the output of 'chaos doctor --all': a line for each machine check, fault and scenario.
func (x examination) printAll(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 2, 2, ' ', 0)
	for _, f := range x.findings() {
		if f.How != "" {
			f.Note += " [" + f.How + "]"
		}
		_, _ = fmt.Fprintf(tw, "%s\t%s\t%s\n", f.mark(), f.What, f.Note)
	}
	return tw.Flush()
}

// printSummary prints the default output of 'chaos doctor': first what works, and then each missing requirement
// with the faults and scenarios that it affects.
func (x examination) printSummary(w io.Writer) error {
	columns, _ := text.Columns(w)
	page := text.Wrap("", fmt.Sprintf("This machine can run %s scenarios and %s faults. The default backend is %s.",
		countRunnable(x.scenarios), countRunnable(x.faults), x.backend), columns) + "\n"
	for _, passed := range []bool{true, false} { // passed checks first
		for _, f := range x.machine {
			if f.OK == passed {
				page += wrapNote(f.mark()+"  ", f.What+": "+f.Note, columns)
			}
		}
	}
	for _, requirement := range x.missingRequirements() {
		page += "\n" + wrapNote("NO  ", requirement, columns)
		for _, row := range []struct {
			title string
			names []string
		}{
			{"faults not run: ", namesLacking(x.faults, requirement, false)},
			{"scenarios not run: ", namesLacking(x.scenarios, requirement, false)},
			{"scenarios run on child processes instead: ", namesLacking(x.scenarios, requirement, true)},
		} {
			if len(row.names) > 0 {
				page += text.Wrap("    ", row.title+strings.Join(row.names, ", "), columns)
			}
		}
	}
	_, err := io.WriteString(w, page+"\n'chaos doctor --all' lists each fault and scenario.\n")
	return err
}

// wrapNote wraps a note to the given width. A trailing sudo command gets an unwrapped line of its own, so that it
// can be pasted into a shell.
func wrapNote(prefix, note string, columns int) string {
	words, command, found := strings.Cut(note, " sudo ")
	lines := text.Wrap(prefix, words, columns)
	if found {
		lines += strings.Repeat(" ", len(prefix)) + "  sudo " + command + "\n"
	}
	return lines
}

// countRunnable describes how many of the faults or scenarios can run here, such as "all 9" or "7 of 9".
func countRunnable(abilities []ability) string {
	working := 0
	for _, a := range abilities {
		if a.OK || a.onProcesses { // a scenario that the backend cannot run may fall back to child processes
			working++
		}
	}
	if working == len(abilities) {
		return fmt.Sprint("all ", working)
	}
	return fmt.Sprintf("%d of %d", working, len(abilities))
}

// missingRequirements returns the distinct reasons why faults or scenarios cannot run on the backend.
func (x examination) missingRequirements() (missing []string) {
	for _, a := range slices.Concat(x.faults, x.scenarios) {
		if a.lack != "" && !slices.Contains(missing, a.lack) {
			missing = append(missing, a.lack)
		}
	}
	return missing
}

// namesLacking returns the names of the faults or scenarios whose missing requirement is lack. onProcesses selects
// those that fall back to child processes, instead of those that cannot run at all.
func namesLacking(abilities []ability, lack string, onProcesses bool) (names []string) {
	for _, a := range abilities {
		if a.lack == lack && a.onProcesses == onProcesses {
			names = append(names, a.name)
		}
	}
	return names
}
