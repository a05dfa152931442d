package syncbench

import (
	"fmt"
	"math"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize"

	"github.com/unibus/unibus/reports/stats"
)

// This file summarizes and prints the sync benchmark, which measures what it costs to fsync every write. The benchmark
// compares membershipd with nats-server, once with sync_interval "always" and once with its default of two minutes. It
// repeats each load for several rounds, and can delay each sync to imitate a slower disk.

// Result holds the medians of all rounds with one sync delay.
type Result struct {
	DelayMS     float64 `json:"delay_ms"`          // added to each sync
	SyncMS      float64 `json:"sync_ms,omitempty"` // time for a small write and its sync, including the delay
	Rows        []Row   `json:"rows"`
	NotMeasured string  `json:"not_measured,omitempty"` // why there are no rows
}

// Row compares the servers under one load.
type Row struct {
	Load        string `json:"load"`
	Clients     int    `json:"clients"`
	Membershipd Cost   `json:"membershipd"`
	NATSAlways  Cost   `json:"nats_server_always"`
	NATSDefault Cost   `json:"nats_server_default"`
	// DiskLimit is the theoretical maximum rate: all clients share each sync, and nothing else takes time. It is 0
	// for a load that only reads.
	DiskLimit      float64     `json:"disk_limit"`
	RateRatio      stats.Ratio `json:"rate_ratio"`      // Membershipd's rate over NATSAlways's, paired by round
	ProcessorRatio stats.Ratio `json:"processor_ratio"` // Membershipd's CPU time over NATSAlways's, paired by round
}

// Cost is one server's performance under one load.
type Cost struct {
	Rate        float64 `json:"rate"`         // operations per second
	ProcessorUS float64 `json:"processor_us"` // CPU microseconds per operation, summed over all nodes
}

// rowOf summarizes one load. samples has one element per round, with the Cost of each server.
func rowOf(l load, samples []sample, syncMS float64) Row {
	var rates, times [numServers][]float64
	for _, s := range samples {
		for server, cost := range s {
			rates[server], times[server] = append(rates[server], cost.Rate), append(times[server], cost.ProcessorUS)
		}
	}
	median := func(i int) Cost { return Cost{stats.SpreadOf(rates[i]).Median, stats.SpreadOf(times[i]).Median} }
	var diskLimit float64
	if l.syncs > 0 {
		// Each client finishes one operation in l.syncs syncs, and a second has 1000 ms.
		diskLimit = float64(l.clients) * 1000 / (float64(l.syncs) * syncMS)
	}
	return Row{Load: l.name, Clients: l.clients,
		Membershipd: median(membershipd), NATSAlways: median(natsAlways), NATSDefault: median(natsDefault),
		DiskLimit:      diskLimit,
		RateRatio:      stats.Paired(rates[membershipd], rates[natsAlways], stats.Confidence),
		ProcessorRatio: stats.Paired(times[membershipd], times[natsAlways], stats.Confidence)}
}

// Legend explains the tables.
const Legend = `
Each cell shows operations per second and, in parentheses, the CPU time per operation over all nodes.
The ratios divide membershipd's figure by nats-server's with sync always, from the same round.
The rate ratio has a 95% confidence interval if there are at least six rounds.
`

// Markdown returns a sentence about the disk, and a table whose columns also line up in a terminal.
func (r Result) Markdown() string {
	disk := "With no delay added"
	if r.DelayMS > 0 {
		disk = fmt.Sprintf("With %.4g ms added to each sync", r.DelayMS)
	}
	if r.NotMeasured != "" {
		return fmt.Sprintf("%s: not measured: %s\n", disk, r.NotMeasured)
	}
	var text strings.Builder
	t := tabwriter.NewWriter(&text, 0, 0, 1, ' ', 0)
	line := func(cells ...string) { _, _ = fmt.Fprintf(t, "| %s\t|\n", strings.Join(cells, "\t| ")) }
	line("row", "membershipd", "nats, always", "nats, 2m", "disk's limit", "rate ratio", "CPU ratio")
	line("---", "---", "---", "---", "---", "---", "---")
	for _, row := range r.Rows {
		diskLimit := "none"
		if row.DiskLimit > 0 {
			diskLimit = formatCount(row.DiskLimit)
		}
		line(row.Load, row.Membershipd.cell(), row.NATSAlways.cell(), row.NATSDefault.cell(), diskLimit,
			formatRatio(row.RateRatio), fmt.Sprintf("%.2f", row.ProcessorRatio.Estimate))
	}
	_ = t.Flush() // a Builder cannot fail
	return fmt.Sprintf("%s, a synced write takes %.2f ms:\n\n%s", disk, r.SyncMS, &text)
}

func (c Cost) cell() string {
	return fmt.Sprintf("%s (%s µs)", formatCount(c.Rate), formatCount(c.ProcessorUS))
}

// formatRatio omits the interval if there were too few rounds to reach the usual confidence.
func formatRatio(r stats.Ratio) string {
	if r.Level < stats.Confidence {
		return fmt.Sprintf("%.2f", r.Estimate)
	}
	return fmt.Sprintf("%.2f (%.2f to %.2f)", r.Estimate, r.Low, r.High)
}

func formatCount(x float64) string { return humanize.Comma(int64(math.Round(x))) }
