package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/verify"
	"github.com/unibus/unibus/scenarios"
)

// writeBundle makes a finished bundle of one acked publish, which is read back or lost.
func writeBundle(t *testing.T, dir string, lost bool) {
	t.Helper()
	writeBundleOf(t, dir, lost, func(*reports.Evidence) {})
}

// writeBundleOf does that with an evidence that says something else too.
func writeBundleOf(t *testing.T, dir string, lost bool, change func(*reports.Evidence)) {
	t.Helper()
	b, err := bundle.Create(dir)
	if err != nil {
		t.Fatal(err)
	}
	op := &history.Op{Client: "c", Kind: history.Publish, Target: "T", Value: "m1"}
	b.Recorder().Invoke(op)
	op.Outcome, op.Seq = history.OK, 1
	b.Recorder().Complete(op)
	d := history.Drain{Target: "T", Complete: true}
	if !lost {
		b.Recorder().Item(history.Item{Target: "T", Seq: 1, Value: "m1"})
		d.Items, d.First, d.Last = 1, 1, 1
	}
	b.Recorder().Drain(d)
	name := filepath.Base(dir)
	ev := reports.Evidence{
		Plan: reports.Plan{Run: "r", Scenarios: []string{name}}, Scenario: name, Family: name, Started: time.Now(),
		Build: reports.Build{Kind: "membershipd", Digest: "sha256:" + strings.Repeat("a", 64), Sync: "always"},
		Env:   reports.Environment{Backend: "process", Clusters: 1},
	}
	want, err := testClaims(ev, nil)
	if err != nil {
		t.Fatal(err)
	}
	ev.Claims = want.Claims
	change(&ev)
	sealed, err := b.Seal(ev)
	if err == nil {
		_, err = sealed.Finish()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// testClaims is the catalogue of the scenarios that writeBundle makes up.
func testClaims(ev reports.Evidence, _ *history.History) (gate.Expected, error) {
	intact := reports.Claim{ID: "intact", Text: "Nothing is lost.", Spec: check.Of(check.StreamAccounting{Target: "T"}),
		Expect: check.Pass}
	return gate.Expected{Family: ev.Scenario, Claims: []reports.Claim{intact}}, nil
}

// command runs one of the commands and gives its exit code and output.
func command(cmd *cobra.Command, args ...string) (int, string) {
	var out bytes.Buffer
	cmd.SetOut(&out)
	cmd.SetErr(io.Discard)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(args)
	err := cmd.Execute()
	if err != nil {
		return exitCode(err), out.String() + err.Error()
	}
	return exitOK, out.String()
}

func TestProofCommands(t *testing.T) {
	out := t.TempDir()
	good, bad, broken := filepath.Join(out, "good"), filepath.Join(out, "bad"), filepath.Join(t.TempDir(), "broken")
	writeBundle(t, good, false)
	writeBundle(t, bad, true)
	writeBundle(t, broken, false)
	if err := os.WriteFile(filepath.Join(broken, "logs", "x"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	policy := func(scenario string) string {
		p := filepath.Join(t.TempDir(), "policy.yaml")
		text := fmt.Sprintf("format: %s\nrequire: [%s]\n", gate.PolicyFormat, scenario)
		if err := os.WriteFile(p, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return p
	}
	for name, c := range map[string]struct {
		cmd  *cobra.Command
		args []string
		code int
		says string
	}{
		"verify good":      {verifyCmd(), []string{good}, exitOK, "valid"},
		"verify a failure": {verifyCmd(), []string{bad}, exitOK, "bad: fail."},
		"verify all":       {verifyCmd(), []string{out}, exitOK, "valid"},
		"gate own claims": {gateCmd(scenarios.Expected), []string{"--policy", policy("good"), good}, exitUsage,
			"no scenario good"},
		"gate unsigned": {gateCmd(testClaims), []string{"--policy", policy("good"), "--sign", "x", "--statement", "y",
			good}, exitUsage, "--sign needs --key"},
		"verify broken":      {verifyCmd(), []string{good, broken}, exitUsage, "logs/x is not in the manifest"},
		"verify nothing":     {verifyCmd(), []string{filepath.Join(out, "zzz")}, exitUsage, "is not a folder"},
		"verify no argument": {verifyCmd(), nil, exitUsage, "at least one"},
		"gate pass":          {gateCmd(testClaims), []string{"--policy", policy("good"), good}, exitOK, "gate pass"},
		"gate fail":          {gateCmd(testClaims), []string{"--policy", policy("bad"), bad}, exitFail, "acked-missing"},
		"gate broken":        {gateCmd(testClaims), []string{"--policy", policy("broken"), broken}, exitUsage, "bad-proof"},
		"gate missing": {gateCmd(testClaims), []string{"--policy", policy("other"), good}, exitInconclusive,
			"No scenario of that name"},
		"gate built in": {gateCmd(testClaims), []string{good}, exitInconclusive, "require cold-start"},
		"gate no policy": {gateCmd(testClaims), []string{"--policy", filepath.Join(out, "none.yaml"), good}, exitUsage,
			"read policy"},
		"gate policy is proof": {gateCmd(testClaims), []string{"--policy", filepath.Join(good, "proof.json"), good},
			exitUsage, "cannot be used"},
		"gate no bundle": {gateCmd(testClaims), []string{"--policy", policy("good")}, exitUsage, "at least one"},
		"gate empty folder": {gateCmd(testClaims), []string{"--policy", policy("good"), t.TempDir()}, exitUsage,
			"no proof bundle"},
		"gate other build": {gateCmd(testClaims), []string{"--policy", policy("good"), "--build",
			filepath.Join(good, "proof.json"), good}, exitInconclusive, "The run tested the binary"},
		"gate no build": {gateCmd(testClaims), []string{"--policy", policy("good"), "--build", filepath.Join(out, "none"),
			good}, exitUsage, "read the build"},
		"print policy":   {gateCmd(testClaims), []string{"--print-policy"}, exitOK, "noop-faults"},
		"report":         {reportCmd(), []string{good}, exitOK, filepath.Join(good, "report.html")},
		"report broken":  {reportCmd(), []string{broken}, exitUsage, "not in the manifest"},
		"report nothing": {reportCmd(), []string{filepath.Join(out, "zzz")}, exitUsage, "report"},
	} {
		t.Run(name, func(t *testing.T) {
			code, said := command(c.cmd, c.args...)
			if code != c.code || !strings.Contains(said, c.says) {
				t.Errorf("exit %d, want %d with %q:\n%s", code, c.code, c.says, said)
			}
		})
	}
}

func TestProofCommandsJSON(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "good")
	writeBundle(t, dir, false)
	_, said := command(verifyCmd(), "--json", dir)
	var reps []verify.Result
	if err := json.Unmarshal([]byte(said), &reps); err != nil || len(reps) != 1 || !reps[0].OK ||
		reps[0].Status != reports.StatusPass {
		t.Errorf("verify: %v\n%s", err, said)
	}
	said = strings.TrimSuffix(func() string { _, s := command(gateCmd(testClaims), "--json", dir); return s }(),
		"gate: inconclusive")
	var d gate.Decision
	if err := json.Unmarshal([]byte(said), &d); err != nil || d.Exit != exitInconclusive || len(d.Findings) == 0 {
		t.Errorf("gate: %v\n%s", err, said)
	}
}
