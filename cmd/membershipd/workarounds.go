package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// serverUpgradeHint tells how to get a membershipd whose nats-server has all known fixes.
const serverUpgradeHint = `install a release package, or run "make build"`

func newWorkarounds() *cobra.Command {
	var out target // used only for its output methods; the command does not connect
	c := &cobra.Command{
		Use: "workarounds", Short: "List this binary's workarounds for nats-server bugs", Args: cobra.NoArgs,
		Long: `List this binary's workarounds for bugs in the nats-server that it embeds, and the bugs that only
a newer server fixes. The command needs no cluster.

A workaround is "on", or "not needed" if the embedded server has the fix. "serve" turns one off
with --disable-workaround. A running node shows its own states and counts in /statusz and in
"status --json".`,
		Example: "  membershipd workarounds\n" +
			`  membershipd workarounds --json | jq -r '.workarounds[] | select(.harm == "loss") | .name'`,
		RunE: func(c *cobra.Command, _ []string) error {
			s, err := membershipd.DescribeServer(nil)
			if err != nil {
				return failed(err)
			}
			return failed(out.printTable(c, s, "NAME\tSTATE\tHARM\tBUG OF NATS-SERVER", workaroundRows(s)))
		},
	}
	c.Flags().BoolVar(&out.json, "json", false, "print JSON")
	return c
}

func workaroundRows(s health.Server) (rows []string) {
	for _, w := range s.Workarounds {
		rows = append(rows, strings.Join([]string{w.Name, w.State, w.Harm, w.Bug}, "\t"))
	}
	rows = append(rows, "", "This binary embeds nats-server "+s.Version+".")
	rows = append(rows, prefixed("Warning", serverWarnings(s))...)
	if s.MissingFixes == 0 {
		return rows
	}
	rows = append(rows, "", "No workaround prevents these bugs, which "+s.FixedIn+" fixes:")
	for _, bug := range s.Bugs {
		rows = append(rows, "  - "+bug)
	}
	return append(rows, "", "This binary therefore listens only on loopback.",
		"To get that server, "+serverUpgradeHint+".")
}

// addServerFlags adds the flags for the embedded nats-server to a command that opens a store.
func addServerFlags(fl *pflag.FlagSet, cfg *membershipd.Config) {
	fl.StringSliceVar(&cfg.DisableWorkaround, "disable-workaround", nil,
		"`name` of a workaround to turn off, at the risk of losing messages; can be repeated or comma separated; "+
			`"membershipd workarounds" lists them`)
	fl.BoolVar(&cfg.AllowUntestedServer, "allow-untested-server", false,
		"run even if the embedded nats-server is neither a tested release nor a later patch of one")
}

// serverWarnings returns the reasons why the guarantees may not hold on a node: an untested nats-server, or
// disabled workarounds.
func serverWarnings(s health.Server) (warnings []string) {
	if s.Untested {
		warnings = append(warnings, "the daemon is NOT TESTED with nats-server "+s.Version)
	}
	var off []string
	for _, w := range s.Workarounds {
		if w.State == health.WorkaroundOff {
			off = append(off, w.Name)
		}
	}
	if len(off) > 0 {
		warnings = append(warnings, "DISABLED workarounds: "+strings.Join(off, ", "))
	}
	return warnings
}

// serverLines returns the lines of "status" about the embedded nats-server: the versions in use, each node's
// warnings, and a note for each outdated version. Nodes of earlier releases do not report a version, and are
// omitted.
func serverLines(names []string, nodes map[string]health.Status) []string {
	var versions, warnings, notes []string
	nodesByVersion := map[string][]string{}
	for _, name := range names {
		s := nodes[name].Server
		if s.Version == "" {
			continue
		}
		if s.MissingFixes > 0 && nodesByVersion[s.Version] == nil {
			notes = append(notes, fmt.Sprintf(`note: %s lacks %s (see "membershipd workarounds"); `+serverUpgradeHint,
				s.Version, english.Plural(s.MissingFixes, "fix", "fixes")))
		}
		nodesByVersion[s.Version] = append(nodesByVersion[s.Version], name)
		warnings = append(warnings, prefixed(name, serverWarnings(s))...)
	}
	for _, version := range slices.Sorted(maps.Keys(nodesByVersion)) {
		versions = append(versions, version+" on "+strings.Join(nodesByVersion[version], ", "))
	}
	return slices.Concat(versions, warnings, notes)
}
