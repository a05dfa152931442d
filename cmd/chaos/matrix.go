package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster/program"
)

// cell is one scenario on one system under test.
type cell struct {
	Scenario string `json:"scenario"`
	SUT      string `json:"sut"`
	Seconds  int    `json:"expected_seconds"`
}

func matrixCmd() *cobra.Command {
	f := newOptions()
	var suts string
	var list bool
	cmd := &cobra.Command{
		Use: "matrix [SCENARIO...]", Short: "Run scenarios on several builds and show the results as a table",
		ValidArgsFunction: completeScenarios,
		Long: `matrix runs the selected scenarios on each system in --suts, one system at a time, and writes the
proofs to OUT/SUT/. It prints a table with a row for each scenario and a column for each system, and
writes the same table to OUT/` + render.MatrixHTML + `. The exit code is that of the worst result.`,
		Example: `  chaos matrix --suts membershipd,nats-server@v2.15.3
  chaos matrix node-kill quorum-loss --suts nats-server@v2.12.1,nats-server@v2.15.3
  chaos matrix --list --json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			names := splitList(suts)
			if list {
				return listCells(cmd.OutOrStdout(), f, names)
			}
			return runMatrix(cmd, f, names)
		},
	}
	addRunFlags(cmd, f)
	cmd.Flags().StringVar(&suts, "suts", "membershipd,nats-server@v2.15.3", "systems under test, comma separated")
	cmd.Flags().BoolVar(&list, "list", false, "list each scenario and system with its expected duration, and run nothing")
	if err := cmd.Flags().MarkHidden("sut"); err != nil {
		panic(err) // the flag is defined above
	}
	return cmd
}

func splitList(s string) []string {
	var out []string
	for _, w := range strings.Split(s, ",") {
		if w = strings.TrimSpace(w); w != "" {
			out = append(out, w)
		}
	}
	return out
}

func cells(f *runner.Options, suts []string) ([]cell, error) {
	list, err := scenarios.Select(scenarios.All(), f.Scenarios, f.Full)
	if err != nil {
		return nil, err
	}
	var cs []cell
	for _, sut := range suts {
		kind, _, err := program.Parse(sut)
		if err != nil {
			return nil, fmt.Errorf("--suts: %w", err)
		}
		for _, s := range list {
			if scenarios.AppliesTo(kind, s) {
				cs = append(cs, cell{s.Name, sut, s.Seconds})
			}
		}
	}
	return cs, nil
}

func listCells(w io.Writer, f *runner.Options, suts []string) error {
	cs, err := cells(f, suts)
	if err != nil {
		return err
	}
	if f.JSON {
		return json.NewEncoder(w).Encode(cs)
	}
	tw := tabwriter.NewWriter(w, 0, 2, 2, ' ', 0)
	for _, c := range cs {
		_, _ = fmt.Fprintf(tw, "%s\t%s\t~%d s\n", c.Scenario, c.SUT, c.Seconds)
	}
	return tw.Flush()
}

func runMatrix(cmd *cobra.Command, f *runner.Options, suts []string) error {
	if len(suts) == 0 {
		return errors.New("--suts names no system under test")
	}
	if _, err := cells(f, suts); err != nil {
		return err
	}
	return runner.WithLock(f.Out, func() error { return runCells(cmd, f, suts) })
}

// columnFolder turns a system under test into the name of a folder.
var columnFolder = strings.NewReplacer("@", "-", "/", "-")

// runCells runs column after column. One that cannot be run ends the matrix; the page then has
// those before it.
func runCells(cmd *cobra.Command, f *runner.Options, suts []string) error {
	var m render.Matrix
	var results []error
	text := cmd.OutOrStdout()
	if f.JSON {
		text = io.Discard
	}
	for _, sut := range suts {
		_, _ = fmt.Fprintf(text, "\n%s\n", sut)
		one := *f
		one.SUT, one.Out = sut, filepath.Join(f.Out, columnFolder.Replace(sut))
		proofs, err := runner.Run(cmd.Context(), &one, cmd.OutOrStdout())
		f.Seed, f.Seeded = one.Seed, one.Seeded // the same plan on every system
		if err != nil {
			err = fmt.Errorf("%s: %w", sut, err)
			results = append(results, err)
		}
		if exitCode(err) == exitUsage || cmd.Context().Err() != nil {
			break
		}
		m.Columns = append(m.Columns, render.MatrixColumn{Build: sut, Proofs: proofs})
	}
	if len(m.Columns) == 0 {
		return worstOf(results)
	}
	m.Command = strings.Join(slices.Concat([]string{"chaos matrix"}, splitList(f.Scenarios),
		[]string{"--suts", strings.Join(suts, ","), "--seed", strconv.FormatUint(f.Seed, 10),
			"--backend", usedBackend(m, f.Backend)}), " ")
	page, err := m.HTML()
	if err != nil {
		return err
	}
	path := filepath.Join(f.Out, render.MatrixHTML)
	if err := os.WriteFile(path, page, 0o644); err != nil {
		return fmt.Errorf("write the page: %w", err)
	}
	drawMatrix(text, m)
	_, _ = fmt.Fprintf(text, "\nHTML report: %s\n", path)
	return worstOf(results)
}

// worstOf joins the results of all columns. The worst one decides the exit code: a column that
// could not be run, then a failure, then an inconclusive run.
func worstOf(results []error) error {
	if len(results) == 0 {
		return nil
	}
	status := reports.StatusInconclusive
	var all []string
	for _, err := range results {
		all = append(all, err.Error())
		switch exitCode(err) {
		case exitUsage:
			return err
		case exitFail:
			status = reports.StatusFail
		}
	}
	return status.Errorf("%s", strings.Join(all, "; "))
}

// drawMatrix prints the table on the terminal.
func drawMatrix(w io.Writer, m render.Matrix) {
	tw := tabwriter.NewWriter(w, 0, 2, 3, ' ', 0)
	_, _ = fmt.Fprint(tw, "\nscenario")
	for _, c := range m.Columns {
		_, _ = fmt.Fprint(tw, "\t"+c.Build)
	}
	_, _ = fmt.Fprintln(tw)
	for _, r := range m.Rows() {
		_, _ = fmt.Fprint(tw, r.Scenario)
		for _, p := range r.Proofs {
			_, _ = fmt.Fprint(tw, "\t"+matrixWord(p))
		}
		_, _ = fmt.Fprintln(tw)
	}
	_ = tw.Flush() // a table on the terminal
}

func matrixWord(p *reports.Proof) string {
	if p == nil {
		return "-"
	}
	w, failed := p.Status.Word(), p.Failed()
	if p.Status == reports.StatusFail && len(failed) > 0 {
		w += " " + failed[0].Claim.ID
		if n := len(failed) - 1; n > 0 {
			w += fmt.Sprintf(" and %d more", n)
		}
	}
	if p.Stopped != "" {
		w += ", stopped early"
	}
	if n := len(p.Evidence.NotExamined); n > 0 {
		w += fmt.Sprintf(", %d not checked", n)
	}
	return w
}

// usedBackend is the backend of all proofs. If they differ, only the same request repeats the choice.
func usedBackend(m render.Matrix, requested string) string {
	var used []string
	for _, c := range m.Columns {
		for _, p := range c.Proofs {
			used = append(used, p.Evidence.Env.Backend)
		}
	}
	if used = slices.Compact(used); len(used) == 1 {
		return used[0]
	}
	return requested
}
