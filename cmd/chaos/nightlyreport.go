package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
)

func (n *night) reportShards() error {
	dir := filepath.Join(n.opts.Out, shardsFolder)
	entries, _ := os.ReadDir(dir) // then there is none
	var shards []string
	for _, e := range entries {
		if e.IsDir() {
			shards = append(shards, filepath.Join(dir, e.Name()))
		}
	}
	if len(shards) == 0 {
		return fmt.Errorf("%s has no shard: copy there what 'chaos nightly --shard' has written on each machine", dir)
	}
	return n.report(shards, nil)
}

// report judges the whole night. A red one gets its page too, with all that did run.
func (n *night) report(shards []string, problems []error) error {
	stopOnSignal()
	var m reports.Matrix
	var tonight nightly.Night
	for _, c := range n.plan {
		proofs, errs := n.join(c, shards)
		problems = slices.Concat(problems, judgeColumn(c, proofs), errs)
		proofs = append(proofs, skippedCells(c, proofs)...)
		m.Columns = append(m.Columns, reports.MatrixColumn{Build: c.Build, Proofs: proofs})
		for _, p := range proofs {
			tonight.Seed, tonight.Outcomes = p.Evidence.Seed, append(tonight.Outcomes, reports.OutcomeOf(c.Build, p))
		}
	}
	explored, err := n.joinExploration(shards)
	if err != nil {
		problems = append(problems, fmt.Errorf("exploration: %w", err))
	}
	beside, worse := n.compareColumns(m)
	problems = slices.Concat(problems, worse, n.judgeFailover(shards))
	m.Night = &reports.Night{Problems: []string{}, Beside: beside, Expected: func(o reports.Outcome) bool {
		return slices.ContainsFunc(n.plan, func(c nightly.Column) bool { return c.Build == o.Build && c.Judge(o) == nil })
	}}
	for _, err := range problems {
		m.Night.Problems = append(m.Night.Problems, err.Error())
	}
	if err := n.publish(m, tonight, explored); err != nil {
		return err
	}
	return worstOf(problems)
}

// join verifies and merges the shards of a column, and applies the gate.
func (n *night) join(c nightly.Column, shards []string) (proofs []reports.Proof, errs []error) {
	folder := columnFolder.Replace(c.Build)
	var parts []string
	for _, shard := range shards {
		parts = append(parts, filepath.Join(shard, folder))
	}
	names, _ := c.Scenarios() // Parse has checked them
	for _, name := range names {
		for _, part := range parts {
			if p, err := reports.ReadProof(filepath.Join(part, name)); err == nil {
				proofs = append(proofs, p)
				break
			}
		}
	}
	platform := platformOf(proofs)
	if due := len(names) - len(skippedCells(c, proofs)); len(proofs) < due {
		errs = append(errs, reports.StatusInconclusive.Errorf("%s: %d of %d proofs are missing", c.Build,
			due-len(proofs), due))
	}
	_, _ = fmt.Fprintf(n.text(), "\n%s: verifying %d bundles\n", c.Build, len(proofs))
	whole := filepath.Join(n.opts.Out, folder)
	err := n.putAway(whole)
	if err == nil {
		err = mergeRun(printable(n.text()), whole, parts)
	}
	if err == nil && c.Gate && withoutGate(c, platform) == "" {
		err = runGate(printable(n.text()), gateFlags{policy: c.Policy}, scenarios.Expected, []string{whole})
	}
	if err != nil {
		errs = append(errs, fmt.Errorf("%s: %w", c.Build, err))
	}
	return proofs, errs
}

// publish writes the page and the record of nights, and prints the result.
func (n *night) publish(m reports.Matrix, tonight nightly.Night, explored string) error {
	recordFile, pageFile := filepath.Join(n.opts.Out, nightly.NightsFile), filepath.Join(n.opts.Out, reports.MatrixHTML)
	record, err := nightly.ReadNights(recordFile)
	if err != nil {
		return err
	}
	m.Night.Earlier, m.Command = record.Add(tonight), fmt.Sprintf("chaos nightly --seed %d", tonight.Seed)
	m.Command += " --backend " + n.opts.Backend
	if n.planFile != "" {
		m.Command += " --plan " + text.ShellWord(n.planFile)
	}
	if n.policyFile != "" {
		m.Command += " --policy " + text.ShellWord(n.policyFile)
	}
	admission, err := n.admit(&record, m, explored)
	if err != nil {
		return err
	}
	page, err := m.HTML()
	if err != nil {
		return err
	}
	if err := errors.Join(os.WriteFile(pageFile, page, 0o644), record.Write(recordFile)); err != nil {
		return fmt.Errorf("write the report of the night: %w", err)
	}
	if n.opts.JSON {
		return json.NewEncoder(n.out).Encode(struct {
			nightly.Night

			Problems []string `json:"problems"`
			Baseline string   `json:"baseline"` // of the next night

			Beside []reports.Beside `json:"beside,omitempty"`
		}{tonight, m.Night.Problems, record.Baseline(), m.Night.Beside})
	}
	w := printable(n.out)
	drawMatrix(w, m)
	for _, table := range m.Night.Beside {
		drawBeside(w, table)
	}
	_, _ = fmt.Fprintln(w)
	for i, c := range n.plan {
		n.saySkips(c, platformOf(m.Columns[i].Proofs))
	}
	for _, problem := range m.Night.Problems {
		_, _ = fmt.Fprintln(w, "NOT AS EXPECTED ", problem)
	}
	if len(m.Night.Problems) == 0 {
		_, _ = fmt.Fprintf(w, "PASS  all %d results are the expected ones\n", len(tonight.Outcomes))
	}
	_, _ = fmt.Fprintln(w, admission)
	_, err = fmt.Fprintln(w, "to publish:", pageFile)
	return err
}
