package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/unibus/unibus/reports/text"
)

func (f finding) mark() string {
	if f.OK {
		return "ok"
	}
	return "NO"
}

func (x examination) findings() []finding {
	all := slices.Clone(x.machine)
	for _, a := range slices.Concat(x.faults, x.scenarios) {
		all = append(all, a.finding)
	}
	return all
}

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

// printAnswer leads with what works, and then names each lack once.
func (x examination) printAnswer(w io.Writer) error {
	columns, _ := text.Columns(w)
	page := text.Wrap("", fmt.Sprintf("This machine can run %s scenarios and %s faults. Its backend is %s.",
		share(x.scenarios), share(x.faults), x.backend), columns) + "\n"
	for _, ok := range []bool{true, false} {
		for _, f := range x.machine {
			if f.OK == ok {
				page += withCommand(f.mark()+"  ", f.What+": "+f.Note, columns)
			}
		}
	}
	for _, lack := range x.lacks() {
		page += "\n" + withCommand("NO  ", lack, columns)
		for _, row := range []struct {
			title string
			names []string
		}{
			{"faults not run: ", lacking(x.faults, lack, false)},
			{"scenarios not run: ", lacking(x.scenarios, lack, false)},
			{"scenarios run on child processes instead: ", lacking(x.scenarios, lack, true)},
		} {
			if len(row.names) > 0 {
				page += text.Wrap("    ", row.title+strings.Join(row.names, ", "), columns)
			}
		}
	}
	_, err := io.WriteString(w, page+"\n'chaos doctor --all' lists each fault and scenario.\n")
	return err
}

// withCommand wraps a note. A command at its end gets a line of its own, so that it can be pasted.
func withCommand(prefix, note string, columns int) string {
	words, command, found := strings.Cut(note, " sudo ")
	lines := text.Wrap(prefix, words, columns)
	if found {
		lines += strings.Repeat(" ", len(prefix)) + "  sudo " + command + "\n"
	}
	return lines
}

// share is such as "all 9", or "7 of 9".
func share(all []ability) string {
	working := 0
	for _, a := range all {
		if a.OK || a.onProcesses {
			working++
		}
	}
	if working == len(all) {
		return fmt.Sprint("all ", working)
	}
	return fmt.Sprintf("%d of %d", working, len(all))
}

func (x examination) lacks() (all []string) {
	for _, a := range slices.Concat(x.faults, x.scenarios) {
		if a.lack != "" && !slices.Contains(all, a.lack) {
			all = append(all, a.lack)
		}
	}
	return all
}

func lacking(all []ability, lack string, onProcesses bool) (names []string) {
	for _, a := range all {
		if a.lack == lack && a.onProcesses == onProcesses {
			names = append(names, a.name)
		}
	}
	return names
}
