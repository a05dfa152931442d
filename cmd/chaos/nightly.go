package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/spelling"
)

const (
	shardsFolder = "shards"
	maxPlanBytes = 1 << 20
)

// night is one call of 'chaos nightly'.
type night struct {
	opts     *runner.Options
	planFile string
	plan     []nightly.Column
	out      io.Writer

	shard    runner.Shard
	dir      string // of the shard
	resume   bool
	progress nightly.Progress

	policyFile string
	policy     gate.Policy

	exploreFor     time.Duration
	baseline       string // of the exploration, and of failover
	baselineSource string // its folder, if it does not come from git
}

func nightlyCmd() *cobra.Command {
	n := night{opts: newOptions()}
	var report, printPlan bool
	cmd := &cobra.Command{
		Use: "nightly", Short: "Run the nightly matrix, and compare it with the expected results", Args: cobra.NoArgs,
		Long: `nightly runs every scenario on membershipd, and the default ones on membershipd with its oldest
server and on releases of nats-server. Then it verifies all bundles, applies the deploy gate, and
draws OUT/` + reports.MatrixHTML + `. Keep OUT/` +
			nightly.NightsFile + ` from night to night: the page then shows what is new.
The first shard also runs 'chaos compare': failover must not be slower than that of the baseline.

With --explore it also searches for failures of membershipd that the baseline lacks. A green night then
admits the build as the next baseline. The first baseline is the last release. Where git lacks
the baseline, the night takes it from OUT/` + nightly.SourceFile + `, or says in its first lines what stands in.

With --shard it runs one part, into OUT/shards. --report does the rest when all parts are there.

Exit code 0: every result is the expected one. 1: one is not. 2: bad input, or shards that are not
one run. 3: a scenario or the exploration is inconclusive, or a scenario was not run although the
plan does not skip it.`,
		Example: `  chaos nightly
  chaos nightly --explore 1h              compare with the last build that a night admitted
  chaos nightly --resume                  go on after Ctrl-C or a kill
  chaos nightly --seed 7 --shard 2/3      on one of three machines
  chaos nightly --report                  with all three in proofs-nightly/shards
  chaos nightly --print-plan > plan.yaml  edit it, and give it to --plan`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := n.locate(); err != nil {
				return err
			}
			if n.resume {
				if err := n.restore(cmd.Flags()); err != nil {
					return fmt.Errorf("--resume: %w", err)
				}
			}
			n.out, n.opts.Seeded = cmd.OutOrStdout(), cmd.Flags().Changed("seed")
			if printPlan {
				_, err := n.out.Write(nightly.BuiltIn)
				return err
			}
			if err := n.readPlan(); err != nil {
				return fmt.Errorf("--plan: %w", err)
			}
			if err := n.readPolicy(); err != nil {
				return fmt.Errorf("--policy: %w", err)
			}
			record, err := nightly.ReadNights(filepath.Join(n.opts.Out, nightly.NightsFile))
			if err != nil {
				return err
			}
			n.baseline = record.Baseline()
			if report {
				return n.reportShards()
			}
			return n.run(cmd.Context())
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&n.opts.Out, "out", "proofs-nightly", "folder of the night; it keeps the bundles of earlier ones")
	fl.Uint64Var(&n.opts.Seed, "seed", 0, "seed of all runs, the same for all shards (default a new one)")
	fl.StringVar(&n.opts.Shard, "shard", "", "run only this part, such as 2/3")
	fl.IntVar(&n.opts.Procs, "procs", runner.MachineProcs(), "most clusters at once")
	fl.StringVar(&n.opts.Backend, "backend", "docker", "where the clusters run, as for 'chaos run'")
	fl.BoolVar(&n.opts.JSON, "json", false, "print progress and the result as JSON lines")
	fl.StringVar(&n.planFile, "plan", "", "`file` with builds and their expected results, up to 1 MiB")
	fl.StringVar(&n.policyFile, "policy", "", "`file` with the policy of the gate (default: the built-in one)")
	fl.BoolVar(&printPlan, "print-plan", false, "print the built-in plan and exit")
	fl.BoolVar(&report, "report", false, "run nothing: join the shards in OUT/shards, and judge them")
	fl.Var(spelling.Flag(&n.exploreFor, 0), "explore", "`duration` of the search against the baseline, in each shard")
	fl.BoolVar(&n.resume, "resume", false, "go on with the night in --out, by its plan and seed; a failure stays")
	cmd.MarkFlagsMutuallyExclusive("report", "resume")
	cmd.MarkFlagsMutuallyExclusive("report", "explore")
	cmd.MarkFlagsMutuallyExclusive("report", "shard")
	cmd.MarkFlagsMutuallyExclusive("report", "seed")
	return cmd
}

func (n *night) readPlan() (err error) {
	text := nightly.BuiltIn
	if n.resume {
		text = []byte(n.progress.Plan)
	} else if n.planFile != "" {
		if info, err := os.Stat(n.planFile); err == nil && (!info.Mode().IsRegular() || info.Size() > maxPlanBytes) {
			return fmt.Errorf("%s is not a file of up to 1 MiB", n.planFile)
		}
		if text, err = os.ReadFile(n.planFile); err != nil {
			return err
		}
	}
	n.progress.Plan = string(text)
	n.plan, err = nightly.Parse(text)
	return err
}

func (n *night) readPolicy() (err error) {
	for i := range n.plan {
		n.plan[i].Policy = n.policyFile
	}
	n.policy, _, err = gateFlags{policy: n.policyFile}.loadPolicy()
	return err
}

// run runs one shard. A night without shards is one of one, and gets its report at once.
func (n *night) run(ctx context.Context) error {
	runs, err := n.runs(n.dir)
	if err != nil {
		return err
	}
	if err := n.checkHistory(ctx); err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "unibus-baseline-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }() // not needed again
	if err := n.chooseBaseline(ctx, scratch); err != nil {
		return err
	}
	n.announce(ctx)
	return runner.WithLock(n.dir, func() error {
		if err := n.begin(runs); err != nil {
			return err
		}
		err := n.play(ctx, runs)
		if ctx.Err() != nil || exitCode(err) == exitInconclusive {
			n.sayHowToResume()
		}
		return err
	})
}

func (n *night) play(ctx context.Context, runs []runner.Options) error {
	var surprises, troubles []error
	for i, c := range n.plan {
		_, _ = fmt.Fprintf(n.text(), "\n%s\n", c.Build)
		proofs, err := n.runColumn(ctx, &runs[i])
		if ctx.Err() != nil || i == 0 && exitCode(err) == exitUsage {
			return cmp.Or(err, ctx.Err())
		}
		own := judgeColumn(c, proofs)
		if err != nil && exitCode(err) != exitFail && len(own) == 0 { // no proof tells of it
			troubles = append(troubles, fmt.Errorf("%s: %w", c.Build, err))
		}
		surprises = append(surprises, own...)
	}
	seed := runs[0].Seed
	if n.shard.Index == 1 {
		compare := func() error { return worstOf(n.timeFailover(ctx, n.dir, seed)) }
		if err := n.once(ctx, &n.progress.Compared, compare); err != nil {
			troubles = append(troubles, err)
		}
	}
	if err := n.once(ctx, &n.progress.Explored, func() error { return n.explore(ctx, n.dir, seed) }); ctx.Err() != nil {
		return cmp.Or(err, ctx.Err())
	} else if err != nil {
		troubles = append(troubles, fmt.Errorf("explore against %s: %w", n.baseline, err))
	}
	if n.opts.Shard != "" {
		return worstOf(append(troubles, surprises...))
	}
	return n.report([]string{n.dir}, troubles)
}

// runs returns the options for each column. It finds bad input before the first one takes its hours.
func (n *night) runs(dir string) (all []runner.Options, err error) {
	o := *n.opts
	for _, c := range n.plan {
		run, _ := c.On(thisPlatform)
		if len(run) == 0 {
			return nil, fmt.Errorf("%s: the plan skips all its scenarios on %s", c.Build, thisPlatform)
		}
		o.SUT, o.Full, o.Scenarios, o.RunID = c.Build, c.Full, strings.Join(nightly.Names(run), ","), ""
		o.Out = filepath.Join(dir, columnFolder.Replace(c.Build))
		if err := o.Check(); err != nil { // it draws the seed of all
			return nil, fmt.Errorf("%s: %w", c.Build, err)
		}
		all = append(all, o)
	}
	return all, nil
}

func judgeColumn(c nightly.Column, proofs []reports.Proof) (surprises []error) {
	for _, p := range proofs {
		if err := c.Judge(reports.OutcomeOf(c.Build, p)); err != nil {
			surprises = append(surprises, err)
		}
	}
	return surprises
}

// text is where lines for people go.
func (n *night) text() io.Writer {
	if n.opts.JSON {
		return io.Discard
	}
	return n.out
}
