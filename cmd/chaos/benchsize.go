package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/bench"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster/process"
)

// This file implements 'chaos bench --at-size', which compares membershipd with a baseline, usually plain nats-server,
// on large installations. A row is one benchmark, and a figure is one line of the resulting table.

// addSizeFlags defines --at-size and its settings. It also defines --rows, which --sync and --failover share.
func (f *benchFlags) addSizeFlags(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.BoolVar(&f.atSize, "at-size", false, "measure large installations: much data, many users and many streams")
	fl.StringSliceVar(&f.sizes.Rows, "rows", nil,
		"rows to measure with --sync, --failover or --at-size; --at-size has "+
			strings.Join(bench.SizeRows(), ", ")+" (default all)")
	fl.Float64SliceVar(&f.sizes.Scales, "scale", []float64{1, 10},
		"`factors` by which --at-size multiplies its sizes, from 0.001 to 100")
	fl.Lookup("scale").DefValue = "1,10" // --help would otherwise show [1.000000,10.000000]
	fl.IntVar(&f.sizes.Replicas, "replicas", 1, "replicas of the large stream in --at-size: 1 or 3")
	fl.Var(spelling.Flag(&f.sizes.IdleFor, 20*time.Second), "idle-for", "how long --at-size measures idle nodes")
	for _, other := range []string{"only", "list", "window", "backend", "simulation", "explore", "recording"} {
		cmd.MarkFlagsMutuallyExclusive("at-size", other)
	}
}

// checkSizes validates the flags of --at-size, and checks that there is enough disk space. With --at-size it also
// selects the backend that runs the nodes as local processes.
func (f *benchFlags) checkSizes(cmd *cobra.Command) error {
	if !f.atSize {
		for _, name := range []string{"scale", "replicas", "idle-for"} {
			if cmd.Flags().Changed(name) {
				return fmt.Errorf("--%s needs --at-size", name)
			}
		}
		return nil
	}
	f.run.Backend = process.Name // resource usage is read from /proc
	return f.sizes.Check()
}

// benchAtSize runs 'chaos bench --at-size'. After an error or Ctrl-C it still prints the figures measured so far.
func benchAtSize(ctx context.Context, f *benchFlags, out io.Writer) error {
	figures, err := bench.AtSize(ctx, f.opts, f.sizes)
	if len(figures) == 0 {
		return err
	}
	if f.run.JSON {
		return errors.Join(err, json.NewEncoder(out).Encode(figures))
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	// Write errors are reported by Flush.
	_, _ = fmt.Fprint(table, "\nROW\tSIZE\tUNIT\tMEMBERSHIPD\tBASELINE\tRATIO\tAIM\tTHE BASELINE IS\n")
	for _, r := range figures {
		_, _ = fmt.Fprintf(table, "%s\t%s\t%s\t%.2f\t%.2f\t%.2f\t%s\t%s\n", r.Name, r.Size, r.Unit, r.Membershipd,
			r.Baseline, r.Ratio, formatAim(r), r.Against)
	}
	return errors.Join(err, table.Flush())
}

// formatAim returns the AIM column of a figure: the highest acceptable ratio to the baseline, and whether it was
// met.
func formatAim(f bench.Figure) string {
	switch {
	case f.Aim == 0: // the figure has no goal
		return "-"
	case f.Ratio > f.Aim:
		return fmt.Sprint(f.Aim, " MISSED")
	}
	return fmt.Sprint(f.Aim, " met")
}
