package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios/runner"
)

// TestNoSequenceOfCommandsHidesAFailure applies random commands to an output folder. After each command it compares
// the gate's decision with a model that remembers every attempt. The policy requires the scenarios a and b.
func TestNoSequenceOfCommandsHidesAFailure(t *testing.T) {
	const sequences, commandsPerSequence = 32, 8
	for seed := range uint64(sequences) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			m := &gateModel{proofsFolder: newProofsFolder(t), random: rand.New(rand.NewPCG(seed, 0))}
			m.runAll()
			commands := []func(){m.runAll, m.rerun, m.rerun, m.rerunOther, m.killRun, m.resume, m.resume, m.soak,
				m.shardAndMerge, m.pruneAll, m.copyWithoutHidden, m.hang, m.fillDisk, m.upgradeFromDeployed, m.retryJob}
			for range commandsPerSequence {
				commands[m.random.IntN(len(commands))]()
				m.check()
			}
		})
	}
}

// gateModel drives a folder, and remembers what happened without looking at the folder.
type gateModel struct {
	*proofsFolder

	random   *rand.Rand
	commands []string       // for the message of a failed test
	attempts []modelAttempt // in their order; an index serves as a time
	judged   *modelRun      // the last run to write that planned a and b
	byID     map[string]*modelRun
}

type modelAttempt struct {
	run, scenario string
	failed        bool // with the binary and the settings under test
	unfinished    bool
	hung          bool // inconclusive without a measured cause; implies failed
	fromDeployed  bool // an upgrade from another binary than the usual one
}

type modelRun struct {
	id      string
	started int // the number of attempts before it
	planned []string
	passed  map[string]bool
	// fromDeployed is set if the run upgrades from another binary than the usual one.
	fromDeployed bool
	// mayLackBundles is set once pruning or a copy may have removed some of the run's bundles.
	mayLackBundles bool
}

func (m *gateModel) log(words ...string) { m.commands = append(m.commands, strings.Join(words, " ")) }

// outcomes turns about one in five of the scenarios into a failure.
func (m *gateModel) outcomes(scenarios string) string {
	return strings.Map(func(r rune) rune {
		if m.random.IntN(5) == 0 {
			return unicode.ToUpper(r)
		}
		return r
	}, scenarios)
}

func (m *gateModel) pick(choices ...string) string { return choices[m.random.IntN(len(choices))] }

// noteRun remembers that a run starts.
func (m *gateModel) noteRun(id string, planned []string) {
	if m.byID == nil {
		m.byID = map[string]*modelRun{}
	}
	m.byID[id] = &modelRun{id: id, started: len(m.attempts), planned: planned, passed: map[string]bool{}}
	m.noteWrite(id)
}

// noteWrite remembers that a run is the last one to write to the folder.
func (m *gateModel) noteWrite(id string) {
	if run := m.byID[id]; slices.Contains(run.planned, "a") && slices.Contains(run.planned, "b") {
		m.judged = run
	}
}

// noteAttempts remembers attempts with a verdict.
func (m *gateModel) noteAttempts(id, letters string) {
	for _, letter := range letters {
		name, failed := string(unicode.ToLower(letter)), unicode.IsUpper(letter)
		attempt := modelAttempt{run: id, scenario: name, failed: failed}
		if run := m.byID[id]; run != nil {
			run.passed[name] = !failed
			attempt.fromDeployed = run.fromDeployed
		}
		m.attempts = append(m.attempts, attempt)
	}
}

func (m *gateModel) runScenarios(letters string) {
	m.log("run", letters)
	run, _ := m.begin(letters)
	m.noteRun(run.Info.ID, run.Scenarios)
	m.play(run, letters)
	m.noteAttempts(run.Info.ID, letters)
	m.must(outdir.WriteIndex(m.dir, run.Info))
}

func (m *gateModel) runAll() { m.runScenarios(m.outcomes(m.pick("ab", "abc", "abc"))) }

func (m *gateModel) rerun() { m.runScenarios(m.outcomes(m.pick("a", "b", "c", "ac"))) }

// rerunOther makes a failure that does not count against the build.
func (m *gateModel) rerunOther() {
	letter := m.pick("A", "C")
	m.log("run", letter, "with another binary or sync")
	m.run(letter, []func(*reports.Evidence){ofAnotherBinary, withAnotherSync}[m.random.IntN(2)])
}

// hang makes a run whose last scenario is inconclusive, although the machine works.
func (m *gateModel) hang() {
	letters := m.pick("ab", "b", "c")
	m.log("run", letters, "with a hang")
	id, last := m.runWithInconclusiveEnd(letters, withAHang)
	m.attempts = append(m.attempts, modelAttempt{run: id, scenario: last, failed: true, hung: true})
}

// fillDisk makes a run whose last scenario is inconclusive, because another program has filled the disk.
func (m *gateModel) fillDisk() {
	letters := m.pick("ab", "b", "c")
	m.log("run", letters, "on a full disk")
	id, last := m.runWithInconclusiveEnd(letters, onAFullDisk)
	m.attempts = append(m.attempts, modelAttempt{run: id, scenario: last})
}

func (m *gateModel) runWithInconclusiveEnd(letters string, cause func(*reports.Evidence)) (id, last string) {
	run, _ := m.begin(letters)
	id = run.Info.ID
	passing, last := letters[:len(letters)-1], letters[len(letters)-1:]
	m.noteRun(id, run.Scenarios)
	m.play(run, passing)
	m.noteAttempts(id, passing)
	m.play(run, last, cause)
	m.must(outdir.WriteIndex(m.dir, run.Info))
	return id, last
}

func (m *gateModel) upgradeFromDeployed() {
	letters := m.outcomes(m.pick("ab", "a", "A"))
	m.log("run", letters, "from the deployed binary")
	run, _ := m.begin(letters)
	m.noteRun(run.Info.ID, run.Scenarios)
	m.byID[run.Info.ID].fromDeployed = true
	m.play(run, letters, upgradingFromDeployed)
	m.noteAttempts(run.Info.ID, letters)
	m.must(outdir.WriteIndex(m.dir, run.Info))
}

// retryJob runs a CI job twice. The second attempt has the same run ID, and of the folder only the journal.
func (m *gateModel) retryJob() {
	first := m.pick("aB", "Ab", "ab")
	m.log("job", first, "rerun")
	m.runScenarios(first)
	entries, err := os.ReadDir(m.dir)
	m.must(err)
	m.must(outdir.CollectAttempts(m.dir, m.dir)) // a job's journal has all its attempts, also those of subfolders
	for _, e := range entries {
		if e.Name() != outdir.JournalFile {
			m.must(os.RemoveAll(filepath.Join(m.dir, e.Name())))
		}
	}
	m.runs--
	run, _ := m.begin("ab")
	m.play(run, "ab")
	m.noteAttempts(run.Info.ID, "ab")
	m.must(outdir.WriteIndex(m.dir, run.Info))
}

// killRun kills a run in its first or second scenario.
func (m *gateModel) killRun() {
	letters, sealed := m.outcomes(m.pick("ab", "abc", "bc")), m.random.IntN(2) == 0
	last := m.random.IntN(2)
	m.log("run", letters, "killed in", letters[last:last+1], fmt.Sprint("sealed: ", sealed))
	run, _ := m.begin(letters)
	id := run.Info.ID
	m.noteRun(id, run.Scenarios)
	m.play(run, letters[:last])
	m.noteAttempts(id, letters[:last])
	m.kill(run, rune(letters[last]), sealed)
	if sealed {
		m.noteAttempts(id, letters[last:last+1])
		m.byID[id].mayLackBundles = true // until a resumed run has judged the evidence
	} else {
		m.attempts = append(m.attempts, modelAttempt{run: id, scenario: run.Scenarios[last], unfinished: true})
	}
}

func (m *gateModel) resume() {
	runs, err := outdir.Runs(m.dir)
	m.must(err)
	runs = slices.DeleteFunc(runs, func(r outdir.Run) bool { return m.byID[r.Info.ID] == nil || !r.Resumable() })
	if len(runs) == 0 {
		return
	}
	run := runs[m.random.IntN(len(runs))]
	pending, err := run.Reopen()
	m.must(err)
	letters := m.outcomes(strings.Join(pending, ""))
	m.log("resume", run.Info.ID, letters)
	m.noteWrite(run.Info.ID)
	for _, letter := range strings.Split(letters, "") {
		// Like the executor, name the inconclusive attempt that this one replaces, if there is one.
		first, _ := bundle.ReadProof(filepath.Join(m.dir, strings.ToLower(letter)+outdir.StalledSuffix))
		m.play(run, letter, func(ev *reports.Evidence) {
			if first.Evidence.Plan.Run == run.Info.ID {
				ev.Repeats = first.EvidenceDigest
			}
		})
	}
	m.noteAttempts(run.Info.ID, letters)
	m.must(outdir.WriteIndex(m.dir, run.Info))
}

// soak runs a round in a subfolder. Either the soak is killed, or it ends and the user deletes the round.
func (m *gateModel) soak() {
	letter, killed := m.pick("a", "A", "C"), m.random.IntN(2) == 0
	m.log("soak", letter, fmt.Sprint("killed: ", killed))
	round := &proofsFolder{T: m.T, dir: filepath.Join(m.dir, fmt.Sprint("round-", m.runs)), runs: m.runs}
	m.runs++
	if killed {
		round.run(letter)
	} else {
		m.must(runner.WithLock(m.dir, func() error { round.run(letter); return nil }))
		m.must(os.RemoveAll(round.dir))
	}
	m.noteAttempts(fmt.Sprint("r", m.runs), letter)
}

// shardAndMerge runs a and b on two machines, retries a shard that fails, and merges the shards into the folder.
func (m *gateModel) shardAndMerge() {
	m.runs++
	id, letters := fmt.Sprint("r", m.runs), m.outcomes("ab")
	m.log("shards", letters, "retried and merged")
	m.noteRun(id, []string{"a", "b"})
	machines := []*proofsFolder{newProofsFolder(m.T), newProofsFolder(m.T)}
	for i, letter := range strings.Split(letters, "") {
		machines[i].shard(id, fmt.Sprintf("%d/2", i+1), letter)
		m.noteAttempts(id, letter)
	}
	for i, letter := range strings.Split(letters, "") {
		if retry := strings.ToLower(letter); retry != letter {
			machines[i].shard(id, fmt.Sprintf("%d/2", i+1), retry)
			m.noteAttempts(id, retry)
		}
	}
	m.must(mergeRun(io.Discard, m.dir, []string{machines[0].dir, machines[1].dir}))
}

func (m *gateModel) pruneAll() {
	m.log("prune")
	m.prune()
	m.noteLoss()
}

func (m *gateModel) copyWithoutHidden() {
	m.log("copy without hidden files")
	for _, pattern := range []string{".*", "*/.*"} {
		hidden, err := filepath.Glob(filepath.Join(m.dir, pattern))
		m.must(err)
		for _, path := range hidden {
			m.must(os.RemoveAll(path))
		}
	}
	m.noteLoss()
}

func (m *gateModel) noteLoss() {
	for _, run := range m.byID {
		run.mayLackBundles = true
	}
}

// check states the rule a second time: a failure or a hang stops the gate, unless the judged run started later and
// passed the same scenario, upgrading from the same binary.
func (m *gateModel) check() {
	run := m.judged
	uncleared, unclearedFailure := false, false
	for at, a := range m.attempts {
		cleared := at < run.started && run.passed[a.scenario] && (run.fromDeployed || !a.fromDeployed)
		if a.failed && !cleared {
			uncleared = true
			unclearedFailure = unclearedFailure || !a.hung
		}
	}
	complete := !slices.ContainsFunc(run.planned, func(name string) bool { return !run.passed[name] })

	d, said := m.decide()
	expect := func(holds bool, what string) {
		if !holds {
			m.Fatalf("%s, after\n  %s\n%s", what, strings.Join(m.commands, "\n  "), said)
		}
	}
	if d.Outcome != gate.Passed {
		expect(uncleared || !complete || run.mayLackBundles, "the gate stops a good build")
		expect(!unclearedFailure || d.Outcome == gate.Failed || run.mayLackBundles, "the gate does not report a failure")
		return
	}
	expect(d.Run == run.id, "the gate passes on another run than "+run.id)
	expect(complete, "the gate passes on an incomplete run")
	expect(!uncleared, "the gate has forgotten a failure")
	for _, a := range m.attempts {
		names := func(word string) bool {
			return slices.ContainsFunc(d.Notes, func(note string) bool {
				return strings.Contains(note, " "+a.scenario+" "+word) && strings.Contains(note, "run "+a.run+",")
			})
		}
		expect(!a.failed || names("in an earlier run"), "the gate does not name the failure in "+a.run)
		expect(!a.unfinished || names("is unfinished"), "the gate does not name the unfinished attempt in "+a.run)
	}
}

// decide returns a decision without an outcome if the gate refuses the folder, as it does one without any bundle.
func (m *gateModel) decide() (d gate.Decision, said string) {
	policy := write(m.T, "format: unibus-policy/2\nrequire: [a, b]\n", m.TempDir(), "policy.yaml")
	_, said = command(gateCmd(testClaims), "--json", "--policy", policy, m.dir)
	if start := strings.Index(said, "{"); start >= 0 {
		m.must(json.NewDecoder(strings.NewReader(said[start:])).Decode(&d))
	}
	return d, said
}
