package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/verify"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/runner"
)

// write makes a file with its folders.
func write(t *testing.T, text string, path ...string) string {
	t.Helper()
	p := filepath.Join(path...)
	if err := os.MkdirAll(filepath.Dir(p), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(p, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return p
}

func cut(t *testing.T, path string) {
	t.Helper()
	st, err := os.Stat(path)
	if err == nil {
		err = os.Truncate(path, st.Size()/2)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// badInput is one command line that must be refused, and a part of the sentence.
type badInput struct {
	args []string
	says string
}

func badInputs(t *testing.T) map[string]badInput {
	t.Helper()
	tmp := t.TempDir()
	foreign, site := filepath.Join(tmp, "foreign"), filepath.Join(tmp, "site")
	write(t, "mine", foreign, "noop-faults", "thesis.tex")
	write(t, "<html>", site, "index.html")
	file := write(t, "", tmp, "file")
	newBundle := func(name string, damage ...string) string {
		dir := filepath.Join(tmp, name)
		writeBundle(t, dir, false)
		for _, f := range damage {
			cut(t, filepath.Join(dir, f))
		}
		return dir
	}
	good, noProof, noHistory, noManifest := newBundle("good"), newBundle("p", bundle.ProofFile),
		newBundle("h", bundle.HistoryFile), newBundle("m", bundle.ManifestFile)
	private := filepath.Join(tmp, "proof.key")
	if said := inProcess(t, "keygen", private); said.code != exitOK {
		t.Fatalf("keygen: %s", said.err)
	}
	public := private + publicSuffix
	pub, err := os.ReadFile(public)
	if err != nil {
		t.Fatal(err)
	}
	exposed := write(t, "x", tmp, "exposed.key")
	wrongHalf := write(t, string(pub), tmp, "wrong-half.key")
	if err := os.Chmod(wrongHalf, 0o600); err != nil {
		t.Fatal(err)
	}
	hostile := filepath.Join(tmp, "hostile")
	writeBundle(t, filepath.Join(hostile, "good"), false)
	write(t, `{"bundles":[{"dir":"\u001b[2Jgone"}]}`, hostile, outdir.IndexJSON)
	noop := func(more ...string) []string { return append([]string{"run", "noop-faults"}, more...) }
	return map[string]badInput{
		"command":             {[]string{"frobnicate"}, `unknown command "frobnicate"`},
		"command nearly":      {[]string{"rnu"}, `unknown command "rnu"`},
		"flag":                {noop("--frobnicate"), "unknown flag: --frobnicate"},
		"argument":            {noop("extra"), `"extra"`},
		"flag without value":  {[]string{"run", "--seed"}, "needs an argument"},
		"scenario":            {[]string{"run", "nod-kill"}, "node-kill"},
		"scenario, one known": {[]string{"run", "node-kill,zz"}, `"zz"`},
		"scenario elsewhere": {[]string{"run", "r1-spof", "--sut", "nats-server@v2.15.3"},
			"none of the chosen scenarios applies"},
		"scenario of nats-server":  {[]string{"run", "lost-cluster"}, "use --sut nats-server@v2."},
		"scenario, nothing near":   {[]string{"run", "frobnicate"}, "called \"frobnicate\" ('chaos list'"},
		"for without its scenario": {noop("--for", "1m"), "no selected scenario uses --for: add random-faults"},
		"quorum loss without it":   {noop("--allow-quorum-loss"), "no selected scenario uses --allow-quorum-loss"},
		"faults without it": {noop("--only-faults", "1", "--for", "1m"),
			"no selected scenario uses --for, --only-faults"},
		"for in a default run": {[]string{"run", "--for", "1m"}, "no selected scenario uses --for"},
		"for in a dry run":     {noop("--for", "1m", "--dry-run"), "no selected scenario uses --for"},
		"for in a soak":        {[]string{"soak", "noop-faults", "--for", "1m"}, "no selected scenario uses --for"},
		"no such fault": {[]string{"run", "random-faults", "--seed", "7", "--only-faults", "2,99"},
			"--only-faults 99: the plan of seed 7 has the faults 1 to "},
		"seed no number": {noop("--seed", "abc"), `--seed "abc" is not a whole number`},
		"seed negative":  {noop("--seed", "-1"), `--seed "-1" is not a whole number`},
		"seed broken":    {noop("--seed", "1.5"), `--seed "1.5" is not a whole number`},
		"seed too large": {noop("--seed", "18446744073709551616"),
			"is not a whole number from 0 to 18446744073709551615"},
		"sut":                 {noop("--sut", "redis"), "neither membershipd, nor"},
		"sut empty":           {noop("--sut", ""), "neither membershipd, nor"},
		"sut with version":    {noop("--sut", "membershipd@v1.0.0"), "neither membershipd, nor"},
		"sut without version": {noop("--sut", "nats-server"), "such as v2.15.3"},
		"version":             {noop("--sut", "nats-server@2.15.3"), "such as v2.15.3"},
		"version of another":  {noop("--sut", "nats-server@v9.9.9"), "such as v2.15.3"},
		"procs 0":             {noop("--procs", "0"), "must be from 1 to 64"},
		"procs no number":     {noop("--procs", "many"), `--procs "many" is not a whole number`},
		"backend":             {noop("--backend", "podman"), "none of auto, docker, simulation, process"},
		"sync":                {noop("--sync", "often"), "neither 'always' nor a duration"},
		"sync negative":       {noop("--sync", "-2m"), "neither 'always' nor a duration"},
		"full":                {noop("--full=maybe"), `--full "maybe" is not true or false`},
		"out is foreign":      {noop("--out", foreign), "holds no bundle; name another folder with --out"},
		"out is a website":    {noop("--out", site), "name another folder with --out"},
		"out is a file":       {noop("--out", file), "folder for proofs"},
		"out below a file":    {noop("--out", filepath.Join(file, "x")), "folder for proofs"},
		"out is not ours":     {noop("--out", "/proc/1/proofs"), "folder for proofs"},
		"program missing":     {noop("--sut", filepath.Join(tmp, "membershipd")), "neither membershipd, nor"},
		"program name":        {noop("--sut", file), "nor a program called membershipd or nats-server"},
		"bisect, no release":  {[]string{"bisect", "6888", "--good", "2.10.24", "--bad", "v2.10.22"}, "is not a release"},
		"bisect, no scenario": {[]string{"bisect", "zz", "--good", "v2.10.24", "--bad", "v2.10.22"}, "track-record --list"},
		"upgrade without a store": {[]string{"upgrade", "--from", "v2.14.9", "--to", "v2.15.3", "--store", tmp},
			"no JetStream store"},
		"experiment and scenario": {[]string{"run", "node-kill", "-f", "chaos.yaml"}, "with scenario names"},
		"experiment missing":      {[]string{"run", "-f", filepath.Join(tmp, "chaos.yaml")}, "'chaos init' writes one"},
		"experiment and subject":  {[]string{"run", "-f", "chaos.yaml", "--sut", "membershipd"}, "[file sut]"},
		"mutant":                  {[]string{"mutants", "--mutant", "zz"}, `"zz"`},
		"matrix sut":              {[]string{"matrix", "--suts", "membershipd,redis"}, "neither membershipd, nor"},
		"matrix no sut":           {[]string{"matrix", "--suts", ","}, "names no system under test"},
		"matrix scenario":         {[]string{"matrix", "--list", "zz"}, `"zz"`},
		"failover row":            {[]string{"bench", "--failover", "--rows", "idle"}, "killed, frozen"},
		"failover groups":         {[]string{"bench", "--failover", "--groups", "0"}, "want 1 to"},
		"groups alone":            {[]string{"bench", "--groups", "5"}, "needs --failover"},
		"sync row":                {[]string{"bench", "--sync", "--rows", "idle"}, "publish, one-client"},
		"sync delay":              {[]string{"bench", "--sync", "--sync-delay", "0,-1ms"}, "want 0 to"},
		"delay alone":             {[]string{"bench", "--sync-delay", "1ms"}, "needs --sync"},
		"bench rounds":            {[]string{"bench", "--rounds", "0"}, "at least 1"},
		"list seed":               {[]string{"list", "--seed", "x"}, `--seed "x" is not a whole number`},
		"verify nothing":          {[]string{"verify"}, "at least one bundle"},
		"verify no folder":        {[]string{"verify", filepath.Join(tmp, "none")}, "is not a folder"},
		"verify a file":           {[]string{"verify", file}, "is not a folder"},
		"verify hostile index":    {[]string{"verify", hostile}, " [2Jgone is missing"},
		"verify cut proof":        {[]string{"verify", noProof}, "1 of 1 bundle is not valid"},
		"verify cut history":      {[]string{"verify", noHistory}, "1 of 1 bundle is not valid"},
		"verify cut manifest":     {[]string{"verify", noManifest}, "1 of 1 bundle is not valid"},
		"gate nothing":            {[]string{"gate"}, "at least one bundle"},
		"gate no policy":          {[]string{"gate", "--policy", filepath.Join(tmp, "none.yaml"), good}, "read policy"},
		"gate policy is junk":     {[]string{"gate", "--policy", write(t, "\x00{]", tmp, "junk.yaml"), good}, "policy"},
		"gate cut proof":          {[]string{"gate", noProof}, "gate: bad-proof"},
		"gate cut history":        {[]string{"gate", noHistory}, "gate: bad-proof"},
		"gate cut manifest":       {[]string{"gate", noManifest}, "gate: bad-proof"},
		"verify no key":           {[]string{"verify", "--key", filepath.Join(tmp, "none.pub"), good}, "read key"},
		"verify unsigned":         {[]string{"verify", "--key", public, good}, "1 of 1 bundle is not valid"},
		"gate unsigned":           {[]string{"gate", "--key", public, good}, "gate: bad-proof"},
		"gate half a sign":        {[]string{"gate", "--sign", file, good}, "must be given together"},
		"gate key is junk":        {[]string{"gate", "--key", file, good}, "the key cannot be used"},
		"sign nothing":            {[]string{"sign"}, "give --key FILE"},
		"sign exposed key":        {[]string{"sign", "--key", exposed, good}, "can be read by others"},
		"sign public key":         {[]string{"sign", "--key", wrongHalf, good}, "the key cannot be used"},
		"sign cut proof":          {[]string{"sign", "--key", private, noProof}, "1 of 1 bundle is not valid"},
		"keygen nothing":          {[]string{"keygen"}, "name one file"},
		"keygen over a file":      {[]string{"keygen", private}, "file exists"},
		"admit nothing":           {[]string{"admit"}, "give --key, --build and one statement"},
		"admit junk": {[]string{"admit", "--key", public, "--build", file, file},
			"the attestation cannot be read"},
		"report nothing":      {[]string{"report"}, "name one bundle"},
		"report no folder":    {[]string{"report", filepath.Join(tmp, "none")}, "is not a folder"},
		"report cut history":  {[]string{"report", noHistory}, "history"},
		"report cut manifest": {[]string{"report", noManifest}, "MANIFEST"},
		"store nothing":       {[]string{"store"}, "at least 1"},
		"store no folder":     {[]string{"store", filepath.Join(tmp, "none")}, "none"},
	}
}

func TestBadInput(t *testing.T) {
	for name, c := range badInputs(t) {
		t.Run(name, func(t *testing.T) {
			s := inProcess(t, c.args...)
			if s.code != exitUsage || !strings.Contains(s.err, c.says) {
				t.Errorf("exit %d, want %d with %q: %q", s.code, exitUsage, c.says, s.err)
			}
			oneSentence(t, s)
		})
	}
}

// TestRefusalKeepsProofs: a run that cannot begin removes nothing.
func TestRefusalKeepsProofs(t *testing.T) {
	out := t.TempDir()
	dir := filepath.Join(out, "noop-faults")
	writeBundle(t, dir, false)
	elsewhere := t.TempDir()
	s := execute(t, elsewhere, binary(t), withoutGo(t), "run", "noop-faults", "--out", out)
	if s.code != exitUsage || !strings.Contains(s.err, "'go' is not on PATH") {
		t.Errorf("outside the source tree, without a toolchain: exit %d, %q", s.code, s.err)
	}
	oneSentence(t, s)
	s = execute(t, ".", binary(t), append(withoutGo(t), "GOFLAGS="), "run", "noop-faults", "--out", out,
		"--backend", "process")
	if s.code != exitUsage || !strings.Contains(s.err, "'go' is not on PATH") {
		t.Errorf("without a toolchain: exit %d, %q", s.code, s.err)
	}
	oneSentence(t, s)
	noModules := append(os.Environ(), "GOPROXY=off", "GOFLAGS=")
	s = execute(t, ".", binary(t), noModules, "run", "node-kill", "--out", out, "--backend", "process", "--sut",
		"nats-server@v2.99.99")
	if s.code != exitUsage || !strings.Contains(s.err, "that version of nats-server cannot be downloaded") {
		t.Errorf("a version that is not there: exit %d, %q", s.code, s.err)
	}
	oneSentence(t, s)
	if rep, err := verify.Bundle(dir); err != nil {
		t.Errorf("the earlier proof: %v: %v", err, rep.Problems)
	}
	if left, err := os.ReadDir(elsewhere); err != nil || len(left) > 0 {
		t.Errorf("the working directory holds %v (%v)", left, err)
	}
}

// withoutGo is an environment in which there is no toolchain.
func withoutGo(t *testing.T) []string {
	t.Helper()
	env := slices.DeleteFunc(os.Environ(), func(e string) bool {
		return strings.HasPrefix(e, "PATH=") || strings.HasPrefix(e, "GOROOT=")
	})
	return append(env, "PATH="+t.TempDir())
}

// makes is make at the root of the tree, with these arguments.
func makes(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("there is no make on this machine")
	}
	args = append(args, "--assume-old=bin/chaos")                             // the tests have their own
	cmd := exec.CommandContext(t.Context(), "make", append(args, "NATS=")...) // not that of 'make test'
	cmd.Dir = filepath.Join("..", "..")
	return cmd
}

func TestMakePassesRefusalOn(t *testing.T) {
	cmd := makes(t, "chaos", "SEED=abc", "CHAOS="+binary(t))
	var errs strings.Builder
	cmd.Stderr = &errs
	err := cmd.Run()
	if err == nil || !strings.Contains(errs.String(), `chaos: --seed "abc" is not a whole number`) {
		t.Errorf("make chaos SEED=abc: %v, %q", err, errs.String())
	}
}

// TestMakeHoldsBundlesAgainstTheIndex: a bundle that the index of OUT lists and that is gone stops
// 'make verify' and 'make gate'.
func TestMakeHoldsBundlesAgainstTheIndex(t *testing.T) {
	out := t.TempDir()
	writeBundle(t, filepath.Join(out, "good"), false)
	writeBundle(t, filepath.Join(out, "gone"), true)
	if err := outdir.WriteIndex(out, reports.RunInfo{ID: "r"}); err != nil {
		t.Fatal(err)
	}
	withoutRuns := write(t, `[ "$1" = run ] || exec `+binary(t)+` "$@"`, t.TempDir(), "chaos")
	made := func(target string) string {
		// nothing has to be built once more; how it ended is in what it says
		said, _ := makes(t, target, "OUT="+out, "CHAOS=sh "+withoutRuns, "GO=true").CombinedOutput()
		return string(said)
	}
	missing := filepath.Join(out, "gone") + " is missing"
	for _, target := range []string{"verify", "gate"} {
		if said := made(target); strings.Contains(said, missing) || !strings.Contains(said, filepath.Join(out, "good")) {
			t.Errorf("make %s, with all bundles there: %s", target, said)
		}
	}
	if err := os.RemoveAll(filepath.Join(out, "gone")); err != nil {
		t.Fatal(err)
	}
	for _, target := range []string{"verify", "gate"} {
		if said := made(target); !strings.Contains(said, missing) {
			t.Errorf("make %s, with one that is gone: %s", target, said)
		}
	}
}

func TestMakeChaosRunsTheCoreScenariosOfAnOrdinaryRun(t *testing.T) {
	for args, wantCore := range map[string]bool{"chaos": true, "chaos FULL=0 SEED=1": true, "chaos SCENARIO=acl": false,
		"chaos FULL=1": false, "chaos RESUME=1": false, "chaos SHARD=1/2": false, "simulate": false, "gate": false} {
		said, err := makes(t, append(strings.Fields(args), "CHAOS=echo")...).Output()
		if err != nil || strings.Contains(string(said), " founding") != wantCore {
			t.Errorf("make %s calls %s (%v)", args, said, err)
		}
	}
}

func TestMakeGateDecidesUnlessTheRunCouldNotBegin(t *testing.T) {
	for runExit, decides := range map[int]bool{exitOK: true, exitFail: true, exitUsage: false, exitInconclusive: true,
		137: false} {
		fake := write(t, fmt.Sprintf(`[ "$1" != run ] || exit %d; echo decided`, runExit), t.TempDir(), "chaos")
		said, err := makes(t, "gate", "CHAOS=sh "+fake).Output()
		if strings.Contains(string(said), "decided") != decides || (err == nil) != decides {
			t.Errorf("after exit code %d of the run, make says %q (%v)", runExit, said, err)
		}
	}
}

// TestMakeSwitches: what is 0 or empty is not set.
func TestMakeSwitches(t *testing.T) {
	for value, want := range map[string]bool{"": false, "0": false, "no": false, "1": true, "yes": true} {
		for target, flags := range map[string][]string{"chaos": {"--full", "--allow-quorum-loss"},
			"soak": {"--allow-quorum-loss"}, "matrix": {"--full"}} {
			out, err := makes(t, "-n", target, "FULL="+value, "ALLOW_QUORUM_LOSS="+value, "GO=true").Output()
			if err != nil {
				t.Fatal(err)
			}
			for _, flag := range flags {
				if strings.Contains(string(out), flag) != want {
					t.Errorf("make %s with %q: %s there: %t", target, value, flag, !want)
				}
			}
		}
	}
}

// plannedRun is a line that --dry-run --json prints.
type plannedRun struct {
	Scenario, Doc, SUT string
	Seed               uint64
	Steps              []string
}

// TestDryRunJSON: a line for each scenario, the same plan as in words, and nothing else.
func TestDryRunJSON(t *testing.T) {
	args := []string{"run", "random-faults,node-kill", "--seed", "7", "--for", "20s", "--only-faults", "1,2", "--dry-run"}
	words := inProcess(t, args...)
	var names []string
	for line := range strings.Lines(inProcess(t, append(args, "--json")...).out) {
		p := decode[plannedRun](t, said{out: line})
		names = append(names, p.Scenario)
		if p.Seed != 7 || p.SUT != "membershipd" || p.Doc == "" || len(p.Steps) == 0 {
			t.Errorf("%+v lacks something", p)
		}
		for _, st := range p.Steps {
			if !strings.Contains(unspaced(words.out), unspaced(st)) {
				t.Errorf("the plan of %s in words has no %q", p.Scenario, st)
			}
		}
	}
	slices.Sort(names)
	if !slices.Equal(names, []string{"node-kill", "random-faults"}) {
		t.Errorf("planned are %v", names)
	}
}

// TestRandomFaultsFlags: every run that has the scenario random-faults accepts them.
func TestRandomFaultsFlags(t *testing.T) {
	for name, f := range map[string]runner.Options{
		"by name": {Scenarios: "random-faults", Random: engine.RandomFaults{For: time.Second,
			AllowQuorumLoss: true, OnlyFaults: []int{3, 1}}},
		"among others":     {Scenarios: "node-kill,random-faults", Random: engine.RandomFaults{For: time.Minute}},
		"in the whole run": {Full: true, Random: engine.RandomFaults{For: time.Minute}},
		"in another part":  {Full: true, Shard: "1/40", RunID: "r1", Random: engine.RandomFaults{For: time.Minute}},
		"not at all":       {Scenarios: "node-kill"},
		"plain nats-server's": {Scenarios: "random-faults", SUT: "nats-server@v2.15.3",
			Random: engine.RandomFaults{AllowQuorumLoss: true}},
	} {
		f.Procs, f.Backend, f.Seed, f.Seeded = 1, "process", 7, true
		f.SUT = cmp.Or(f.SUT, "membershipd")
		if err := f.Check(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestEveryCommandHasHelpWithAnExample(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		if c.Name() == "completion" || c.Name() == "help" || c.IsAdditionalHelpTopicCommand() {
			return // cobra's own, or a page of the help
		}
		t.Run(c.CommandPath(), func(t *testing.T) {
			args := append(strings.Fields(c.CommandPath())[1:], "--help")
			s := inProcess(t, args...)
			if s.code != exitOK || s.err != "" || !strings.Contains(s.out, "Examples:\n  chaos") {
				t.Errorf("exit %d, %q:\n%s", s.code, s.err, s.out)
			}
			if c.Short == "" {
				t.Error("there is no short description")
			}
		})
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(rootCmd())
}

func decode[T any](t *testing.T, s said) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(s.out), &v); err != nil || s.code != exitOK || s.err != "" {
		t.Fatalf("exit %d, %v, %q:\n%s", s.code, err, s.err, s.out)
	}
	return v
}

func TestListJSON(t *testing.T) {
	var names []string
	for _, l := range decode[[]listed](t, inProcess(t, "list", "--json", "--steps", "--seed", "7")) {
		names = append(names, l.Name)
		if l.Family == "" || l.Doc == "" || l.Seconds == 0 || len(l.Steps) == 0 || len(l.Needs)+len(l.NotOn) == 0 {
			t.Errorf("%+v lacks something", l)
		}
	}
	var want []string
	for _, s := range scenarios.All() {
		want = append(want, s.Name)
	}
	if !slices.Equal(names, want) {
		t.Errorf("listed are %v, want %v", names, want)
	}
}

// TestListTellsTheRuns: what the list says of a scenario is what a run that names none does with
// it.
func TestListTellsTheRuns(t *testing.T) {
	in := func(sut string, full bool) map[string]bool {
		names := map[string]bool{}
		planned := inProcess(t, "run", "--sut", sut, fmt.Sprint("--full=", full), "--dry-run", "--json")
		for line := range strings.Lines(planned.out) {
			names[decode[plannedRun](t, said{out: line}).Scenario] = true
		}
		return names
	}
	const plain = "nats-server@v2.15.3"
	daily, dailyPlain, full := in("membershipd", false), in(plain, false), in("membershipd", true)
	fullPlain := in(plain, true)
	lines := map[string][]string{}
	for line := range strings.Lines(inProcess(t, "list").out) {
		words := strings.Fields(line)
		if len(words) == 0 {
			break // what follows is about the simulation
		}
		lines[words[0]] = words
	}
	nightly := 0
	for _, l := range decode[[]listed](t, inProcess(t, "list", "--json")) {
		if l.Default != daily[l.Name] || l.Nightly == l.Default || !full[l.Name] && !fullPlain[l.Name] {
			t.Errorf("%s: default %t, nightly %t; in the default run: %t, in the whole one: %t", l.Name, l.Default, l.Nightly,
				daily[l.Name], full[l.Name])
		}
		run, about := "default", "any"
		if !daily[l.Name] {
			run = "nightly"
			nightly++
		}
		if !fullPlain[l.Name] {
			about = "membershipd"
		} else if !full[l.Name] {
			about = "nats-server"
		}
		if dailyPlain[l.Name] != (run == "default" && about == "any") {
			t.Errorf("%s: in the default run about plain nats-server: %t", l.Name, dailyPlain[l.Name])
		}
		if words := lines[l.Name]; len(words) < 4 || words[2] != run || words[3] != about {
			t.Errorf("%s: %q, want %s and %s", l.Name, words, run, about)
		}
	}
	if nightly == 0 || len(daily) == 0 {
		t.Errorf("%d scenarios are nightly, %d are not", nightly, len(daily))
	}
	if help := inProcess(t, "--help").out; strings.Contains(help, "six") || !strings.Contains(help, "'chaos list'") {
		t.Errorf("the help counts scenarios, or does not say where they are: %s", help)
	}
}

func TestDoctorJSON(t *testing.T) {
	fs := decode[[]finding](t, inProcess(t, "doctor", "--json"))
	for _, want := range []string{"Go toolchain", "source tree", "Docker engine", "fault isolate", "fault kill",
		"scenario noop-faults"} {
		if !slices.ContainsFunc(fs, func(f finding) bool { return strings.HasPrefix(f.What, want) && f.Note != "" }) {
			t.Errorf("nothing is said of %s: %+v", want, fs)
		}
	}
	backend, _ := runner.AutoBackend(t.Context())
	for _, e := range faults.Catalogue() {
		rows := 0
		for _, f := range fs {
			if f.What == "fault "+e.Name {
				rows++
				hasMechanism := f.OK && !runner.Simulated(backend) // without Docker, faults are simulated
				if hasMechanism != (f.How != "") || f.OK == strings.HasPrefix(f.Note, "NOT RUN here: ") {
					t.Errorf("%s can be injected here, or not, but not both: %+v", e.Name, f)
				}
			}
		}
		if rows != 1 || e.Mechanism == "" {
			t.Errorf("%d rows for %s, by %q", rows, e.Name, e.Mechanism)
		}
	}
}

func TestMatrixListJSON(t *testing.T) {
	cs := decode[[]cell](t, inProcess(t, "matrix", "--list", "--json", "--suts", "membershipd,nats-server@v2.15.3",
		"node-kill,r1-spof"))
	want := []cell{{Scenario: "node-kill", SUT: "membershipd"}, {Scenario: "r1-spof", SUT: "membershipd"},
		{Scenario: "node-kill", SUT: "nats-server@v2.15.3"}} // the others are about membershipd
	for i := range cs {
		if cs[i].Seconds <= 0 {
			t.Errorf("%+v has no expected seconds", cs[i])
		}
		cs[i].Seconds = 0
	}
	if !slices.Equal(cs, want) {
		t.Errorf("cells %+v, want %+v", cs, want)
	}
}

// TestAuditor: the installed binary alone judges bundles, on a machine without toolchain, source or
// engine.
func TestAuditor(t *testing.T) {
	t.Parallel()
	b, err := os.ReadFile(binary(t))
	if err != nil {
		t.Fatal(err)
	}
	alone := filepath.Join(t.TempDir(), "chaos")
	if err := os.WriteFile(alone, b, 0o755); err != nil {
		t.Fatal(err)
	}
	out := t.TempDir()
	writeBundle(t, filepath.Join(out, "good"), false)
	env := append(withoutGo(t), "DOCKER_HOST=unix:///nowhere/docker.sock", "TMPDIR="+t.TempDir())
	for says, args := range map[string][]string{
		"valid":             {"verify", out},
		"report.html":       {"report", filepath.Join(out, "good")},
		"noop-faults":       {"list"},
		"NO  Go toolchain":  {"doctor"},
		"NO  Docker engine": {"doctor"},
		"removed":           {"sweep"},
	} {
		if s := execute(t, t.TempDir(), alone, env, args...); s.code != exitOK || !strings.Contains(s.out, says) ||
			s.err != "" {
			t.Errorf("%v: exit %d, want %q: %q\n%s", args, s.code, says, s.err, s.out)
		}
	}
	if s := execute(t, t.TempDir(), alone, env, "gate", out); s.code != exitUsage ||
		!strings.Contains(s.out, "no scenario good") {
		t.Errorf("gate on an invented bundle: exit %d: %q\n%s", s.code, s.err, s.out)
	}
}
