package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/experiment"
)

func TestFormerCommandLines(t *testing.T) {
	const dry = " --seed 7 --dry-run"
	for _, c := range []struct{ old, now, told string }{
		{"run --scenario node-kill,quorum-loss" + dry, "run node-kill quorum-loss" + dry, "--scenario"},
		{"run --scenario nemesis" + dry, "run random-faults" + dry, "now called random-faults"},
		{"run random-faults --any" + dry, "run random-faults --allow-quorum-loss" + dry, "--allow-quorum-loss"},
		{"run random-faults --keep 1 --keep 3" + dry, "run random-faults --only-faults 1,3" + dry, "--only-faults"},
		{"run sick-disk,gray-way gray-way" + dry, "run disk-fault gray-one-way" + dry, "gray-one-way"},
		{"matrix --list --scenario damaged-cut,gray-starved", "matrix --list damaged-truncate gray-cpu", "gray-cpu"},
	} {
		old, now := inProcess(t, strings.Fields(c.old)...), inProcess(t, strings.Fields(c.now)...)
		if old.code != 0 || old.out == "" || old.out != now.out {
			t.Errorf("%s: exit code %d, %s\n%s\nwant\n%s", c.old, old.code, old.err, old.out, now.out)
		}
		if strings.Count(old.err, c.told) != 1 || now.err != "" {
			t.Errorf("%s says %q, and %s says %q; want %q once, and nothing", c.old, old.err, c.now, now.err, c.told)
		}
	}
}

// parsed returns a command as it is about to run.
func parsed(t *testing.T, args ...string) *cobra.Command {
	t.Helper()
	root := rootCmd()
	cmd, _, err := root.Find(args)
	if err != nil {
		t.Fatal(err)
	}
	cmd.RunE = func(*cobra.Command, []string) error { return nil }
	root.SetArgs(args)
	root.SetErr(t.Output())
	if err := root.ExecuteContext(t.Context()); err != nil {
		t.Fatalf("%q: %v", args, err)
	}
	return cmd
}

func TestFormerFlagsSetTheNewOnes(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.WriteFile("membershipd", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ line, flag, want string }{
		{"gate --subject x", "build", "x"},
		{"admit --subject x", "build", "x"},
		{"soak --any", "allow-quorum-loss", "true"},
		{"shrink --keep 2,3", "only-faults", "[2,3]"},
		{"run --binary membershipd --dry-run", "sut", filepath.Join(dir, "membershipd")},
		{"bench --only traffic,core-publish --users 5", "only",
			"[core-publish,core-subscribe,js-publish-async,js-publish-sync,request-reply]"},
	} {
		if got := parsed(t, strings.Fields(c.line)...).Flag(c.flag).Value.String(); got != c.want {
			t.Errorf("%s: --%s is %s, want %s", c.line, c.flag, got, c.want)
		}
	}
}

func TestFormerNamesAreNeverIgnored(t *testing.T) {
	for line, want := range map[string]string{
		"gate --subject a --build b":                  "give only one",
		"run -f x.yaml --any":                         "allow-quorum-loss",
		"run -f x.yaml --scenario node-kill":          "with scenario names",
		"run node-kill --any --dry-run":               "no selected scenario uses",
		"run --binary none":                           "is not a file",
		"run --binary x --sut nats-server@v2.15.3":    "--binary is a membershipd",
		"run --shard 1/2 --dry-run":                   "needs --seed",
		"shrink --scenario node-kill --tries 0":       "--scenario has no effect",
		"bench --users 3 --rounds 0":                  "--users has no effect",
		"bench --only request-reply,fault-sever":      "in two runs",
		"bench --only up":                             "'chaos run starts'",
		"bench --only memory-index":                   "no command replaces it",
		"bisect nemesis --good v2.12.1 --bad v2.12.1": "now called random-faults",
	} {
		if s := inProcess(t, strings.Fields(line)...); s.code != 2 || !strings.Contains(s.err, want) {
			t.Errorf("%s: exit code %d, %q; want 2 and %q", line, s.code, s.err, want)
		}
	}
}

func TestFormerFaultsInExperiments(t *testing.T) {
	file := filepath.Join(t.TempDir(), "chaos.yaml")
	const content = "faults: [{fault: lossy}, {fault: lossy}]\nrandom: {for: 10s, faults: [split, kill]}\n"
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	x, err := experiment.Read(file)
	if err != nil {
		t.Fatal(err)
	}
	notes := []string{"the fault lossy is now called packet-loss", "the fault split is now called partition"}
	if x.Faults[1].Fault != "packet-loss" || x.Random.Faults[0] != "partition" || !slices.Equal(x.Notes(), notes) {
		t.Errorf("got %+v and %+v, with the notes %q", x.Faults, x.Random, x.Notes())
	}
	listed := inProcess(t, "list", "--faults").out
	for _, d := range faults.Catalogue() {
		for _, old := range d.FormerNames() {
			if found, _ := faults.Lookup(old); found.Name != d.Name || !strings.Contains(listed, "\n"+old+" ") {
				t.Errorf("%s is %q, want %s, or it is not listed", old, found.Name, d.Name)
			}
		}
	}
}

func TestMutantTableIsCopied(t *testing.T) {
	for line, want := range map[string]string{
		"": "proofs/mutants", "--out a --copy-table-to b": "b", "--out a": "",
	} {
		t.Chdir(t.TempDir())
		cmd := mutantsCmd()
		cmd.RunE = func(cmd *cobra.Command, _ []string) error {
			for _, name := range []string{"mutants.json", "mutants.md"} {
				if err := os.WriteFile(name, []byte(name), 0o600); err != nil {
					return err
				}
			}
			return copyInto(cmd.Flag("out").Value.String(), "mutants.json", "mutants.md")
		}
		copyMutantTable(cmd)
		cmd.SetArgs(append([]string{}, strings.Fields(line)...))
		if err := cmd.Execute(); err != nil {
			t.Fatal(err)
		}
		for _, dir := range []string{"proofs/mutants", "b"} {
			if b, _ := os.ReadFile(filepath.Join(dir, "mutants.md")); (string(b) == "mutants.md") != (dir == want) {
				t.Errorf("mutants %s: %s/mutants.md holds %q", line, dir, b)
			}
		}
	}
}

func TestFormerMakeVariables(t *testing.T) {
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("make is not installed")
	}
	s := execute(t, "../..", "make", []string{"PATH=" + os.Getenv("PATH")}, "-n", "chaos", "ANY=1", "KEEP=3,4",
		"NATS=")
	if !strings.Contains(s.out, "--allow-quorum-loss") || !strings.Contains(s.out, "--only-faults 3,4") ||
		!strings.Contains(s.err, "ALLOW_QUORUM_LOSS") || !strings.Contains(s.err, "ONLY_FAULTS") {
		t.Errorf("make would run\n%s\nand says %q", s.out, s.err)
	}
}
