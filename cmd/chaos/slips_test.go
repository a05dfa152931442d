package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/sut/cluster/program"
)

// gateOn applies a policy with these further rules to one good bundle.
func gateOn(t *testing.T, change func(*reports.Evidence), rules string, flags ...string) (int, string) {
	t.Helper()
	dir, policy := filepath.Join(t.TempDir(), "good"), filepath.Join(t.TempDir(), "policy.yaml")
	writeBundleOf(t, dir, false, change)
	if err := os.WriteFile(policy, []byte("format: "+gate.PolicyFormat+"\nrequire: [good]\n"+rules), 0o600); err != nil {
		t.Fatal(err)
	}
	return command(gateCmd(testClaims), append(flags, "--policy", policy, dir)...)
}

func TestTheLastLineOfTheGateSaysWhatWasNotTested(t *testing.T) {
	code, said := gateOn(t, func(ev *reports.Evidence) { ev.Plan.LeftOut = map[string]string{"tests": "no\nclone"} }, "")
	_, last, _ := strings.Cut(said, "\ngate pass")
	if code != exitOK || strings.Count(last, "\n") != 1 || !strings.Contains(last, "not tested: tests (no clone)") {
		t.Errorf("exit %d:\n%s", code, said)
	}
}

func TestMakeGateRejectsTheProofsOfAnotherBinary(t *testing.T) {
	out, err := makes(t, "-n", "gate", "GO=true").Output()
	if err != nil || !strings.Contains(string(out), `--build-of "membershipd"`) {
		t.Errorf("make would run %s (%v)", out, err)
	}
	today, err := program.Resolve(t.Context(), "membershipd", program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	earlier := gate.Digest(nil)
	for _, c := range []struct {
		kind, digest, rules string
		want                int
	}{
		{"membershipd", today.Digest, "", exitOK},
		{"membershipd", earlier, "", exitInconclusive},
		{"membershipd", earlier, "build_kind: nats-server", exitInconclusive},
		{"nats-server", earlier, "", exitInconclusive},
		{"nats-server", earlier, "build_kind: nats-server", exitOK},
	} {
		tested := func(ev *reports.Evidence) { ev.Build.Kind, ev.Build.Digest = c.kind, c.digest }
		if code, said := gateOn(t, tested, c.rules, "--build-of", "membershipd"); code != c.want {
			t.Errorf("%+v: exit %d:\n%s", c, code, said)
		}
	}
}

func TestTheGateBuildsForTheNodesOfTheRun(t *testing.T) {
	for backend, want := range map[string]string{"docker": "linux", "process": "darwin", "simulation": program.Simulated} {
		dir := filepath.Join(t.TempDir(), "good")
		writeBundleOf(t, dir, false, func(ev *reports.Evidence) { ev.Env.Backend, ev.Env.OS = backend, "darwin" })
		if got := buildOptionsOf([]string{dir}).GOOS; got != want {
			t.Errorf("%s on macOS: it builds for %s, want %s", backend, got, want)
		}
	}
}

func TestAnEmptyFlagSwitchesNoCheckOff(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "good")
	writeBundle(t, dir, false)
	refused := func(says string, args ...string) {
		t.Helper()
		if code, said := command(rootCmd(), args...); code != exitUsage || !strings.Contains(said, says) {
			t.Errorf("%q: exit %d, want a refusal with %q:\n%s", args, code, says, said)
		}
	}
	for _, name := range []string{"gate", "admit", "verify", "sign"} {
		cmd, _, err := rootCmd().Find([]string{name})
		if err != nil {
			t.Fatal(err)
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			says := "--" + f.Name
			if f.Name == "key" {
				says = "key" // it cannot be read
			}
			refused(says, name, "--"+f.Name+"=", dir)
		})
	}
	for _, line := range []string{"nightly --print-plan --policy=", "nightly --print-plan --plan=",
		"run --dry-run --regressions=", "run --dry-run --previous=", "explore --against="} {
		refused("is empty", strings.Fields(line)...)
	}
	refused("negative", "admit", "--max-age=-1h")
	refused("negative", "nightly", "--print-plan", "--explore=-1h")
}

func TestAnEmptyMakeVariableSwitchesNoCheckOff(t *testing.T) {
	for _, line := range []string{"gate POLICY", "nightly POLICY", "nightly-report POLICY", "nightly EXPLORE",
		"chaos REGRESSIONS", "chaos PREVIOUS", "explore AGAINST"} {
		target, name, _ := strings.Cut(line, " ")
		for variable, refused := range map[string]bool{name + "=": true, name + "=x": false, "SEED=": false} {
			out, err := makes(t, "-n", target, variable, "GO=true").CombinedOutput()
			if (err != nil) != refused || strings.Contains(string(out), name+" is empty") != refused {
				t.Errorf("make %s %s: %v: %s", target, variable, err, out)
			}
		}
	}
}
