package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/explore"
)

// This file prints the results of 'chaos explore' and related commands. A finding is a failed run, saved in a file
// from which the run can be replayed.
//
// A search may rerun a failure on a baseline, an earlier build. A finding is set aside, and does not fail the
// search, if it matches a known bug, or if it loses no data and the baseline shows no regression.

// findingWriter saves each finding of a search to a separate file in dir, and prints it to out.
type findingWriter struct {
	dir   string
	out   io.Writer
	saved []savedFinding
}

type savedFinding struct {
	explore.Finding

	file string
}

// save saves and prints a finding. It prints the finding even if saving fails.
func (fs *findingWriter) save(f explore.Finding) error {
	path, err := f.Save(fs.dir)
	out := printable(fs.out) // strips terminal escape sequences
	switch {
	case f.Known != "":
		_, _ = fmt.Fprintf(out, "known   %s%s: %s\n", f.Known, baselineSuffix(f.Baseline), f.Detail)
	case f.SetAside():
		_, _ = fmt.Fprintf(out, "aside   baseline %s: %s\n", f.Baseline, f.Detail)
	default:
		_, _ = fmt.Fprintf(out, "FOUND   %s (%s): %s\n", f.Claim, f.Code, f.Detail)
		lines := f.Explanation()
		if err == nil { // without a file to refer to, print every step
			lines = abridged(lines, path)
		}
		printIndented(out, lines...)
	}
	if err != nil {
		return err
	}
	if !f.SetAside() {
		printIndented(out, explore.ReplayCommand(path), explore.RunCommand(path))
	}
	fs.saved = append(fs.saved, savedFinding{f, path})
	return nil
}

// abridged replaces the middle of a long explanation, which lists the steps, with a reference to file. It may
// modify lines.
func abridged(lines []string, file string) []string {
	const head, tail = 10, 20
	hidden := len(lines) - head - tail
	if hidden < 2 { // the reference takes a line itself
		return lines
	}
	return slices.Replace(lines, head, head+hidden,
		text.Sprintf("         ... %d more {step|steps}; see %s for all of them", hidden, file))
}

// saveExample saves a finding without printing it. The summary at the end names the file.
func (fs *findingWriter) saveExample(f explore.Finding) error {
	path, err := f.Save(fs.dir)
	fs.saved = append(fs.saved, savedFinding{f, path})
	return err
}

func printIndented(out io.Writer, lines ...string) {
	for _, line := range lines {
		_, _ = fmt.Fprintln(out, "        "+line)
	}
}

// addFilesTo records the file of each saved finding in the summary.
func (fs *findingWriter) addFilesTo(s explore.Summary) {
	for _, f := range fs.saved {
		s.Saved(f.Finding, f.file)
	}
}

// saveSummary prints the summary of a search and writes it to dir. It returns an error with the matching exit
// status if the search found failures or was inconclusive.
func saveSummary(out io.Writer, dir string, s explore.Summary) error {
	if s.Runs == 0 {
		return reports.StatusInconclusive.Errorf("no run finished")
	}
	_, _ = fmt.Fprintln(out, s)
	for _, note := range s.Notes {
		_, _ = fmt.Fprintln(printable(out), "note:", note)
	}
	printNotTried(out, s.NotTried)
	printCounts(out, s)
	if err := s.Write(dir); err != nil {
		return err
	}
	switch {
	case s.Findings() > 0:
		return reports.StatusFail.Errorf("%s; see %s", english.Plural(s.Findings(), "finding", ""), dir)
	case s.Interrupted:
		return reports.StatusInconclusive.Errorf("the search was interrupted before its limit, after %s",
			english.Plural(s.Runs, "run", ""))
	case s.Undecided() > 0: // s.Against is the baseline
		return reports.StatusInconclusive.Errorf("%s too rare to compare with the baseline %s; see %s",
			english.Plural(s.Undecided(), "failure is", "failures are"), s.Against, dir)
	case 2*s.Inconclusive > s.Runs: // more than half of the runs
		return reports.StatusInconclusive.Errorf("%d of %s had too little evidence for some claim", s.Inconclusive,
			english.Plural(s.Runs, "run", ""))
	}
	return nil
}

// printNotTried prints what no run exercised, limited to a few names of each kind. Each item has the form "kind
// name". The summary file has the full list.
func printNotTried(out io.Writer, notTried []string) {
	const shown = 3
	byKind := map[string][]string{}
	for _, item := range notTried {
		kind, name, _ := strings.Cut(item, " ")
		byKind[kind] = append(byKind[kind], name)
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		names, more := byKind[kind], ""
		if len(names) > shown {
			more = fmt.Sprintf(", and %d more in %s", len(names)-shown, explore.SummaryFile)
			names = names[:shown]
		}
		_, _ = fmt.Fprintf(out, "not tried in any run: %s %s%s\n", kind, strings.Join(names, ", "), more)
	}
}

// printCounts prints how often steps had no effect, how often claims were not checked, and how often claims failed
// for each cause.
func printCounts(out io.Writer, s explore.Summary) {
	var skipped []string
	for _, verb := range slices.Sorted(maps.Keys(s.NotTaken)) {
		skipped = append(skipped, fmt.Sprintf("%d %s", s.NotTaken[verb], verb))
	}
	if len(skipped) > 0 {
		_, _ = fmt.Fprintln(out, "steps that were refused or had no observed effect:", strings.Join(skipped, ", "))
	}
	for _, why := range slices.Sorted(maps.Keys(s.NotJudged)) {
		_, _ = fmt.Fprintf(out, "not checked in %s: %s\n", english.Plural(s.NotJudged[why], "run", ""), why)
	}
	for _, name := range slices.Sorted(maps.Keys(s.Failed)) {
		_, _ = fmt.Fprintf(out, "failed in %d of %s: %s\n", s.Failed[name], english.Plural(s.Runs, "run", ""), name)
		for _, c := range s.Causes {
			if c.Name != name {
				continue
			}
			_, _ = fmt.Fprintf(out, "  %4d  %s\n", c.Runs, strings.TrimPrefix(c.File+": "+c.Text, ": "))
			if c.Examples != "" {
				printIndented(out, "also: "+c.Examples)
			}
		}
	}
	for _, c := range s.Aside {
		_, _ = fmt.Fprintf(out, "seen in %s but not counted as a finding (baseline %s): %s\n",
			english.Plural(c.Runs, "run", ""), c.Baseline, cmp.Or(c.File, c.Name))
	}
	printKnown(out, s.Known)
	if s.Checkup {
		_, _ = fmt.Fprintln(out, s.Checkups)
	}
}

// printKnown lists the known bugs that the runs hit, each with its findings.
func printKnown(out io.Writer, known []explore.Cause) {
	last := ""
	for _, c := range slices.SortedStableFunc(slices.Values(known), func(a, b explore.Cause) int {
		return cmp.Compare(a.Bug, b.Bug)
	}) {
		if c.Bug != last {
			_, _ = fmt.Fprintln(out, "known bug", explore.DescribeBug(c.Bug))
		}
		last = c.Bug
		_, _ = fmt.Fprintf(out, "  %4d  %s%s\n", c.Runs, cmp.Or(c.File, c.Name), baselineSuffix(c.Baseline))
	}
}

// baselineSuffix formats the result of the rerun on the baseline, such as "passes" or "fails too".
func baselineSuffix(verdict string) string {
	if verdict == "" {
		return ""
	}
	return " (baseline " + verdict + ")"
}

// printOutcome prints the expected and the actual result of a finding's run.
func printOutcome(out io.Writer, f explore.Finding) {
	for _, line := range [][2]string{{"expected:", f.Promise}, {"actual:", f.Detail}, {"known:", f.Known},
		{"repeats:", f.Repeats}} {
		if line[1] != "" {
			_, _ = fmt.Fprintf(printable(out), "%-9s %s\n", line[0], line[1])
		}
	}
}

// printFinding prints a finding's claim, build and steps.
func printFinding(out io.Writer, f explore.Finding) {
	out = printable(out)
	size := english.Plural(len(f.Steps), "fault", "")
	if f.IsScript() {
		size = f.Size()
	}
	_, _ = fmt.Fprintf(out, "%s on %s (%s), with %s:\n", f.Claim, f.Build, strings.Join(f.Circumstances(), ", "), size)
	for _, line := range f.Lines() {
		_, _ = fmt.Fprintln(out, "  "+line)
	}
}

// printFailures prints the failed claims of a replay, and the result of 'chaos check' if it ran.
func printFailures(out io.Writer, s explore.Setup, res explore.Result) {
	out = printable(out)
	for _, failure := range res.Failed {
		f := s.Finding(res, failure)
		_, _ = fmt.Fprintf(out, "FAIL    %s (%s): %s\n", f.Claim, f.Code, f.Detail)
		if f.Known != "" {
			printIndented(out, "known:   "+f.Known)
		}
		if f.Fix != "" {
			printIndented(out, "fix:     "+f.Fix)
		}
		printIndented(out, f.Errors...)
	}
	if res.Checkup != nil {
		for _, f := range res.Checkup.Findings {
			_, _ = fmt.Fprintf(out, "check   %s (%s): %s\n", f.ID, f.Severity, f.Problem)
			printIndented(out, f.Evidence...)
		}
		for _, what := range res.Checkup.Missing {
			_, _ = fmt.Fprintln(out, "check   not checked:", what)
		}
	}
}
