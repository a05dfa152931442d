package main

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/runner"
)

// gateFlags are the options of `chaos gate`.
type gateFlags struct {
	policy, build   string
	buildOf         string   // a system under test, in place of build
	baseline        string   // folder with earlier runs
	keys            []string // public: one of them must have signed each bundle
	sign, statement string   // secret key and file of the statement that the gate passed
	asJSON, print   bool
	progress        io.Writer // nil for none
}

func gateCmd(claims gate.Catalogue) *cobra.Command {
	var f gateFlags
	cmd := &cobra.Command{
		Use:   "gate [--policy FILE] [--build FILE|DIGEST] DIR...",
		Short: "Decide from proof bundles whether a build may be deployed",
		Long: `Verifies the bundles of one run and applies a policy. The gate passes when every scenario that the
run planned has passed, and the run included what the policy requires. It checks the recorded
evidence again, using the claims built into this program instead of the claims in the bundles. It
also prints any changes that the 'cost' scenario measured. No policy approves a membershipd whose
nats-server lacks known fixes; 'make build' embeds a server that has them.

If a folder has several runs, the gate checks the newest run that planned every required scenario.
A newer run of the core scenarios replaces that run if it has another binary, chaos or --previous.
Any failure of the same binary in the folder's journal stops the gate, unless the checked run
started later and passed that scenario, or the failed run used a different --sync or --file-system.
So does an inconclusive result, unless a measured problem of the machine explains it.

With --key only bundles that one of the keys signed ('chaos sign') are accepted. With --sign and
--statement a gate that passes writes a signed statement about the build. Hosts check it with
'chaos admit' and need no proofs. --sign needs --key, because anyone can write an unsigned
bundle.

A bundle in an earlier format is checked against the claims that it contains, and the gate lists the
current claims that it lacks. A verdict that this version cannot confirm counts only with --key.

Exit code 0: the gate passes. 1: a scenario failed, or the server lacks fixes. 2: a bundle or the
policy is invalid. 3: inconclusive: something that was planned or is required is missing, was not
run, or could not be checked.`,
		Example: `  chaos gate proofs
  chaos gate --policy release.yaml --build bin/membershipd proofs
  chaos gate --baseline last-release proofs
  chaos gate --print-policy
  chaos gate --key proof.key.pub --sign gate.key --statement gate.json proofs`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.print {
				_, err := cmd.OutOrStdout().Write(gate.DefaultYAML())
				return err
			}
			f.progress = cmd.ErrOrStderr()
			if err := f.resolveBuild(cmd.Context(), args); err != nil {
				return fmt.Errorf("gate: %w", err)
			}
			return runGate(printable(cmd.OutOrStdout()), f, claims, args)
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&f.policy, "policy", "", "policy file, YAML or JSON (default: the built-in one)")
	fl.StringVar(&f.build, "build", "", "binary that must have been tested, or its sha256:<hex>")
	fl.StringVar(&f.buildOf, "build-of", "", "like --build, but first build this `system`, as 'chaos run --sut' would")
	fl.StringVar(&f.baseline, "baseline", "", "folder with earlier runs; a build that is slower than those runs fails")
	fl.StringArrayVar(&f.keys, "key", nil, "public key that must have signed each bundle; if repeated, any one of the "+
		"keys is enough")
	fl.StringVar(&f.sign, "sign", "", "secret key that signs a statement when the gate passes; needs --statement and "+
		"--key")
	fl.StringVar(&f.statement, "statement", "", "file to write the signed statement to")
	fl.BoolVar(&f.asJSON, "json", false, "print one JSON document")
	fl.BoolVar(&f.print, "print-policy", false, "print the built-in policy and exit")
	cmd.MarkFlagsMutuallyExclusive("build", "build-of")
	return cmd
}

func runGate(w io.Writer, f gateFlags, claims gate.Catalogue, args []string) error {
	stopOnSignal()
	switch {
	case len(args) == 0:
		return fmt.Errorf("gate: name at least one bundle, or a folder of bundles")
	case (f.sign == "") != (f.statement == ""):
		return fmt.Errorf("gate: --sign and --statement must be given together")
	case f.sign != "" && len(f.keys) == 0:
		return fmt.Errorf("gate: --sign needs --key: anyone can write an unsigned bundle")
	}
	in, err := f.load()
	if err != nil {
		return fmt.Errorf("gate: %w", err)
	}
	now := time.Now()
	g := newGate(in.policy, claims, now)
	g.Keys = in.trusted
	g.Baseline = in.baseline
	g.CompleteCommand = func(run outdir.Run, folder string) string { return runner.GateCommand(run, folder, f.policy) }
	chosen, err := g.Choose(args)
	if err != nil {
		return fmt.Errorf("gate: %w", err)
	}
	g.Progress = newVerifyProgress(cmp.Or(f.progress, io.Discard), len(chosen.Dirs)).begin
	d := g.DecideOn(chosen)
	if f.asJSON {
		err = printJSON(w, d)
	} else {
		err = printDecision(w, d, in.policy)
	}
	if err != nil {
		return err
	}
	switch d.Outcome {
	case gate.Passed:
	case gate.BadProof:
		return fmt.Errorf("gate: %s", d.Outcome)
	case gate.Failed:
		return reports.StatusFail.Errorf("gate: %s", d.Outcome)
	default:
		return reports.StatusInconclusive.Errorf("gate: %s", d.Outcome)
	}
	if f.sign == "" {
		return nil
	}
	if err := signPassed(d, in.text, in.signer, f.statement, now); err != nil {
		return fmt.Errorf("gate: write statement: %w", err)
	}
	return nil
}

func newGate(policy gate.Policy, claims gate.Catalogue, now time.Time) gate.Gate {
	return gate.Gate{Policy: policy, Catalogue: claims, SetsSync: scenarios.SetsSync, Now: now,
		CurrentName: scenarios.CurrentName, ResumeCommand: runner.ResumeCommand, Successor: runner.Successor}
}

// gateInputs are the files that the flags name.
type gateInputs struct {
	policy   gate.Policy
	text     []byte // the policy's file
	baseline stats.Samples
	trusted  []ed25519.PublicKey
	signer   ed25519.PrivateKey // nil: no statement
}

func (f gateFlags) load() (in gateInputs, err error) {
	if in.policy, in.text, err = f.loadPolicy(); err != nil {
		return in, err
	}
	if f.baseline != "" {
		if in.baseline, err = outdir.ReadSamples(f.baseline); err != nil {
			return in, err
		}
	}
	if in.trusted, err = publicKeys(f.keys); err != nil {
		return in, err
	}
	if f.sign != "" {
		in.signer, err = privateKey(f.sign)
	}
	return in, err
}

func (f gateFlags) loadPolicy() (gate.Policy, []byte, error) {
	text := gate.DefaultYAML()
	if f.policy != "" {
		var err error
		if text, err = readRawFile(f.policy); err != nil {
			return gate.Policy{}, nil, fmt.Errorf("read policy: %w", err)
		}
	}
	p, err := gate.Parse(text)
	if err != nil || f.build == "" {
		return p, text, err
	}
	digest, err := gate.BuildDigest(f.build)
	if err != nil {
		return p, nil, err
	}
	if p.Build != "" && p.Build != digest {
		return p, nil, fmt.Errorf("%w: its build is %s, --build is %s", gate.ErrPolicy, p.Build, digest)
	}
	p.Build = digest
	return p, text, nil
}

// printDecision ends with the verdict and what it does not cover. The deploy kit logs that line on each host.
func printDecision(w io.Writer, d gate.Decision, policy gate.Policy) error {
	var b strings.Builder
	list := func(outcomes ...gate.Outcome) {
		for _, o := range outcomes {
			for _, x := range d.Findings {
				if x.Outcome == o {
					fmt.Fprintf(&b, "%-13s %s: %s\n", x.Outcome, x.What, x.Reason)
				}
			}
		}
	}
	// The gravest findings come last, where dozens of passes cannot push them off the screen.
	list(gate.Passed)
	b.WriteString(changedCosts(d.Costs))
	list(gate.Inconclusive, gate.Failed, gate.BadProof)
	b.WriteString("\n" + noteLines(d.Notes))
	for _, command := range d.Resume {
		b.WriteString("to go on: " + text.OneLine(command) + "\n")
	}
	if policy.Build == "" && d.Outcome == gate.Passed {
		b.WriteString("note: this decision applies only to the binary below; use --build to check that it is the " +
			"binary you deploy\n")
	}
	fmt.Fprintf(&b, "gate %s: policy %q, run %s, %s, %s %s %s",
		d.Outcome, d.Policy, d.Run, english.Plural(len(d.Bundles), "bundle", ""), d.Build.Kind, d.Build.Version,
		d.Build.Digest)
	for _, name := range slices.Sorted(maps.Keys(d.NotTested)) {
		b.WriteString(text.OneLine(fmt.Sprintf(" - not tested: %s (%s)", name, d.NotTested[name])))
	}
	if _, err := fmt.Fprintln(w, b.String()); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}

// noteLines formats the gate's notes. The deploy kit shows the lines that begin with "note: ", and logs them on each
// host.
func noteLines(notes []string) string {
	var lines strings.Builder
	for _, note := range notes {
		lines.WriteString("note: " + text.OneLine(note) + "\n")
	}
	return lines.String()
}
