package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/runner"
)

// noopScenario injects no fault, and its claims must detect that for every fault of the catalogue.
const noopScenario = "noop-faults"

// variantScenario has the faults that need parameters or a topology, with their no-ops.
const variantScenario = "fault-variants"

// faultRow is what the probes measured of one fault.
type faultRow struct {
	Fault   string  `json:"fault"`
	Group   string  `json:"group"`
	Inject  bool    `json:"inject"`   // injected, and absent before
	InForce bool    `json:"in_force"` // measured, right after and right before healing
	Others  string  `json:"others"`
	Heal    bool    `json:"heal"`
	Noop    bool    `json:"noop_caught"`
	ForceMS float64 `json:"to_force_ms"`
	HealMS  float64 `json:"to_heal_ms"`
	Seen    string  `json:"seen"` // what the probe measured in force
}

func faultsCmd() *cobra.Command {
	f := newOptions()
	cmd := &cobra.Command{
		Use: "faults", Short: "Inject every kind of fault into a real cluster and print its measured " +
			"effect", Args: cobra.NoArgs,
		Long: `faults runs the scenarios every-fault, noop-faults and fault-variants (the last on plain nats-server),
and prints one row for each fault. The row says whether the fault was measured as active, whether it
affected other nodes, and whether it was gone after healing. It also says whether the harness noticed
when the fault was deliberately not injected (NO-OP CAUGHT), and how long injecting and healing took.

Exit codes are those of 'chaos run'.`,
		Example: "  chaos faults\n  chaos faults --json --seed 7",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runFaults(cmd.Context(), f, cmd.OutOrStdout())
		},
	}
	addRunFlags(cmd, f)
	return cmd
}

func runFaults(ctx context.Context, f *runner.Options, out io.Writer) error {
	f.Scenarios = scenarios.EveryFault + "," + noopScenario + "," + variantScenario
	proofs, runErr := runner.Run(ctx, f, out)
	var rows faultRows
	for _, d := range faults.Definitions() {
		if d.Group != faults.GroupOperator && d.On != faults.OnApp {
			rows = append(rows, &faultRow{Fault: d.Name, Group: d.Group, Others: "-"})
		}
	}
	for _, p := range proofs {
		if err := rows.fill(filepath.Join(f.Out, p.Evidence.Scenario), p); err != nil {
			return err
		}
	}
	if err := printRows(out, rows, f.JSON); err != nil {
		return fmt.Errorf("print result: %w", err)
	}
	return runErr
}

// faultRows has a row for each fault, and then one for each variant with parameters.
type faultRows []*faultRow

func (rows *faultRows) find(name string) *faultRow {
	if i := slices.IndexFunc(*rows, func(r *faultRow) bool { return r.Fault == name }); i >= 0 {
		return (*rows)[i]
	}
	return nil
}

// fill reads the stages of all faults from a bundle.
func (rows *faultRows) fill(dir string, p reports.Proof) error {
	for _, c := range p.Claims {
		name, isNoop := strings.CutPrefix(c.Claim.ID, "noop-")
		if !isNoop {
			continue
		}
		if rows.find(name) == nil {
			*rows = append(*rows, &faultRow{Fault: name, Group: "variant", Others: "-"})
		}
		rows.find(name).Noop = c.Satisfied && c.Result.Verdict == check.Fail
	}
	h, err := bundle.ReadHistory(dir)
	if err != nil {
		return fmt.Errorf("read record of %s: %w", p.Evidence.Scenario, err)
	}
	began := map[string]int64{}
	for i := range h.Events {
		e := &h.Events[i]
		fault, _, _ := strings.Cut(e.Name, " ")
		r := rows.find(fault)
		if e.Kind != "fault" || r == nil || e.Noop {
			continue
		}
		r.add(e, began)
	}
	return nil
}

// add adds one stage. A fault that a later probe did not see was not in force.
func (r *faultRow) add(e *history.Event, began map[string]int64) {
	switch e.Stage {
	case history.StageDecided:
		r.Inject = true
		began[r.Fault] = e.At
	case history.StageInForce:
		r.InForce, r.Seen = true, e.Detail
		if ms, ok := e.Data["force_ms"].(float64); ok {
			r.ForceMS = ms
		}
	case history.StageOthers:
		r.Others = "unaffected"
		if hit, ok := e.Data["in_force"].(bool); ok && hit {
			r.Others = "AFFECTED"
		}
	case history.StageHealing:
		began[r.Fault] = e.At
	case history.StageHealed:
		r.Heal = true
		r.HealMS = float64(e.At-began[r.Fault]) / 1e6
	case history.StageNotSeen:
		r.InForce, r.Seen = false, e.Detail
	case history.StageAbsent, history.StageStillOn:
	}
}

func printRows(out io.Writer, list faultRows, asJSON bool) error {
	if asJSON {
		return json.NewEncoder(out).Encode(list)
	}
	tw := tabwriter.NewWriter(out, 0, 2, 2, ' ', 0)
	_, _ = fmt.Fprintln(tw, "\nFAULT\tGROUP\tINJECTED\tACTIVE\tOTHER NODES\tHEALED\tNO-OP CAUGHT\tTO INJECT\tTO "+
		"HEAL\tMEASURED")
	for _, r := range list {
		if !r.Inject && r.Seen == "" {
			_, _ = fmt.Fprintf(tw, "%s\t%s\t-\t-\t-\t-\t-\t-\t-\tNOT RUN\n", r.Fault, r.Group)
			continue
		}
		_, _ = fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%.0f ms\t%.0f ms\t%s\n", r.Fault, r.Group, yes(r.Inject),
			yes(r.InForce), r.Others, yes(r.Heal),
			yes(r.Noop), r.ForceMS, r.HealMS, text.Ellipsis(r.Seen, 90))
	}
	return tw.Flush()
}

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "NO"
}
