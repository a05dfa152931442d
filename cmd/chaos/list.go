package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/coverage"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster"
)

// listed is a scenario as 'chaos list --json' shows it.
type listed struct {
	Name    string   `json:"name"`
	Family  string   `json:"family"`
	Doc     string   `json:"doc"`
	Default bool     `json:"default"` // in a run that names no scenario
	Nightly bool     `json:"nightly"` // with --full, or by name
	Only    string   `json:"only,omitempty"`
	Control bool     `json:"control"`
	Needs   []string `json:"needs"`
	Seconds int      `json:"expected_seconds"`
	Steps   []string `json:"steps,omitempty"`
	// NotOn tells why backends cannot run it, by their name.
	NotOn map[string]string `json:"not_on,omitempty"`

	membershipdOnly bool // not part of runs on plain nats-server
}

// when is "default" or "nightly".
func (l listed) when() string {
	if l.Default {
		return "default"
	}
	return "nightly"
}

// about names the builds that the scenario tests.
func (l listed) about() string {
	if l.membershipdOnly {
		return string(cluster.Membershipd)
	}
	return cmp.Or(l.Only, "any")
}

func listCmd() *cobra.Command {
	var asJSON, steps, all, workloads bool
	var seed uint64
	cmd := &cobra.Command{
		Use: "list", Short: "List the scenarios, faults or workloads", Args: cobra.NoArgs,
		Long: `list prints each scenario with its family, the runs that include it, the builds that it tests and its
approximate duration. It then lists the scenarios that each backend cannot run.

'chaos run' without arguments runs the "default" scenarios. The "nightly" scenarios run only with
--full, or if you name them. A run on plain nats-server skips the scenarios that test only membershipd,
and the negative controls (scenarios that must fail, to show that the checks work). A run on
membershipd skips the scenarios that test only nats-server.`,
		Example: "  chaos list\n  chaos list --steps --seed 7\n  chaos list --faults\n  chaos list --workloads",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if workloads {
				_, err := io.WriteString(cmd.OutOrStdout(), coverage.Workloads())
				return err
			}
			if all {
				return listFaults(cmd.OutOrStdout(), asJSON)
			}
			return listScenarios(cmd, asJSON, steps, seed)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().BoolVar(&steps, "steps", false, "also print the steps of each scenario for --seed, without running them")
	cmd.Flags().BoolVar(&all, "faults", false, "list the faults")
	cmd.Flags().BoolVar(&workloads, "workloads", false, "list the workloads, with their options")
	for _, other := range []string{"faults", "json", "steps"} {
		cmd.MarkFlagsMutuallyExclusive("workloads", other)
	}
	cmd.Flags().Uint64Var(&seed, "seed", 1, "seed of the plans that --steps prints")
	return cmd
}

func listScenarios(cmd *cobra.Command, asJSON, steps bool, seed uint64) error {
	daily, err := scenarios.Select(scenarios.All(), "", false) // as a run that names none does
	if err != nil {
		return err
	}
	var out []listed
	for _, s := range scenarios.All() {
		l := listed{Name: s.Name, Family: s.Family, Doc: s.Doc, Only: string(s.Only), Seconds: s.Seconds,
			Control: s.Mode.NegativeControl,
			Needs:   []string{}, membershipdOnly: !scenarios.AppliesTo(cluster.NATSServer, s)}
		l.Default = slices.ContainsFunc(daily, func(d engine.Scenario) bool { return d.Name == s.Name })
		l.Nightly = !l.Default
		for _, n := range s.Needs {
			l.Needs = append(l.Needs, string(n))
		}
		l.NotOn = map[string]string{}
		for _, backend := range runner.Backends() {
			if why := runner.Cannot(backend, s); why != "" {
				l.NotOn[backend] = why
			}
		}
		if steps {
			kind := engine.DefaultKind
			if s.Only != "" {
				kind = s.Only
			}
			for _, st := range s.Steps(engine.NewPlan(s, kind, seed, false, engine.RandomFaults{})) {
				l.Steps = append(l.Steps, st.Name)
			}
		}
		out = append(out, l)
	}
	w := cmd.OutOrStdout()
	if asJSON {
		return printJSON(w, out)
	}
	tw := tabwriter.NewWriter(w, 0, 2, 2, ' ', 0)
	for _, l := range out {
		_, _ = fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t~%d s\t%s\n", l.Name, l.Family, l.when(), l.about(), l.Seconds, l.Doc)
		for i, st := range l.Steps {
			_, _ = fmt.Fprintf(tw, "  %3d %s\t\t\t\t\t\n", i+1, st)
		}
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	return listNotOn(w, out)
}

func listNotOn(w io.Writer, all []listed) error {
	tw := tabwriter.NewWriter(w, 0, 2, 2, ' ', 0)
	for _, backend := range runner.Backends() {
		title := "\nCannot run with --backend " + backend + ":\n"
		for _, l := range all {
			if why := l.NotOn[backend]; why != "" {
				_, _ = fmt.Fprintf(tw, "%s%s\t%s\n", title, l.Name, why)
				title = ""
			}
		}
	}
	return tw.Flush()
}
