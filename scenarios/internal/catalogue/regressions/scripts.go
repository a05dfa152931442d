package regressions

import (
	"cmp"
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/replicas"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/cluster"
)

// This file turns the scripts of fixed bugs into scenarios, so that a run notices if a bug returns. An entry is the
// check for one fixed bug, and a script is a fixed list of requests and faults that once showed it. Many scripts share
// one cluster, each on its own streams. An entry passes if check.JetStream, a model of which responses JetStream may
// give, accepts all that happened on those streams, and if the script got the responses that it expects.

//go:embed scripts/*.json
var files embed.FS

// A scriptEntry is an entry that is checked by running a script. It is named after the script's file.
type scriptEntry struct {
	Entry

	script   script.Script // stream names prefixed with the entry's name, so that scripts can share a cluster
	original script.Script // stream names as in the file
}

const (
	separator     = "_"        // between an entry's name and the names of its streams
	answersSuffix = "-answers" // suffix of the ID of the claim about a script's expected responses
)

// claims returns the IDs of the entry's claims, the statements that a run checks.
func (e scriptEntry) claims() []string {
	ids := []string{e.Name}
	for _, c := range plan.WantedAnswerClaims(e.Name+answersSuffix, e.script) {
		ids = append(ids, c.ID)
	}
	return ids
}

var readScripts = sync.OnceValues(func() (all []scriptEntry, _ error) {
	list, err := files.ReadDir("scripts")
	for _, f := range list {
		e, err := readScript(f.Name())
		if err != nil {
			return nil, fmt.Errorf("read the script %s: %w", f.Name(), err)
		}
		all = append(all, e)
	}
	return all, err
})

// Scripts returns the scripts of the fixed bugs, with the stream names that their files use.
func Scripts() (all []script.Script, _ error) {
	entries, err := readScripts()
	for _, e := range entries {
		all = append(all, e.original)
	}
	return all, err
}

// readScript reads an embedded script file. The file holds either a plan, or a finding of 'chaos explore' that
// contains a plan.
func readScript(file string) (e scriptEntry, _ error) {
	content, err := files.ReadFile("scripts/" + file)
	if err != nil {
		return e, err
	}
	var finding struct {
		Promise string          `json:"promise"`
		Plan    json.RawMessage `json:"plan"`
	}
	if err := json.Unmarshal(content, &finding); err != nil {
		return e, err
	}
	if finding.Plan != nil {
		content = finding.Plan
	}
	p, err := plan.Parse(content)
	if err != nil {
		return e, err
	}
	if p.Script == nil {
		return e, errors.New("the plan has no script; run 'chaos shrink' on the finding to create one")
	}
	name := strings.TrimSuffix(file, ".json")
	return scriptEntry{
		Entry:    Entry{Name: name, Doc: cmp.Or(p.Doc, finding.Promise)},
		script:   p.Script.Prefixed(name + separator),
		original: *p.Script,
	}, nil
}

// A scriptCluster is a scenario that runs many scripts on one cluster. It runs either all scripts with faults or
// all scripts without, because a restart would hide bugs that exist only in a node's memory.
type scriptCluster struct {
	name, doc    string
	faults       bool
	syncInterval time.Duration // 0 means sync after every write
}

var clusters = []scriptCluster{
	{name: "regressions-calls", doc: "without faults"},
	{name: "regressions-restarts", doc: "with node restarts", faults: true},
	{name: "regressions-periodic-sync", doc: "with node restarts and --sync 2m", faults: true,
		syncInterval: 2 * time.Minute},
}

func (c scriptCluster) scripts() []scriptEntry {
	all, _ := readScripts() // steps reports the error
	return slices.DeleteFunc(slices.Clone(all), func(e scriptEntry) bool {
		hasFaults := len(e.script.Faults()) > 0
		return hasFaults != c.faults
	})
}

// script merges the cluster's scripts into one.
func (c scriptCluster) script() script.Script {
	var all []script.Script
	for _, e := range c.scripts() {
		all = append(all, e.script)
	}
	joined := script.Merge(all...)
	// Allow no extra time to converge. In that time the daemon's comparison of replicas could repair what a returned
	// bug has broken, and no claim would fail.
	joined.NoLateRemoval = true
	return joined
}

func (c scriptCluster) scenario() engine.Scenario {
	s := engine.Scenario{
		// Seconds is the expected duration. Unsampled turns off the polling of health endpoints, which no claim needs.
		// A light load lets more clusters run in parallel.
		Name: c.name, Family: Family, Only: cluster.Membershipd, Seconds: 60, Load: engine.Light,
		Doc:   "scripts that reproduce fixed bugs run against the binary, " + c.doc + ": no fixed bug has returned",
		Needs: []cluster.Capability{cluster.CapLifecycle}, Steps: c.steps, Claims: c.claims,
		Cluster: engine.Cluster{Sync: "always"},
		Observe: engine.Observe{Unsampled: true, RecordsAllFaults: true},
	}
	if c.syncInterval > 0 {
		s.Cluster.Sync = c.syncInterval.String()
	}
	return s
}

func (c scriptCluster) steps(p *engine.Plan) []engine.Step {
	if _, err := readScripts(); err != nil {
		return []engine.Step{engine.Do("read the scripts", func(context.Context, *engine.Run) error { return err })}
	}
	joined := c.script()
	return plan.ScriptScenario(engine.Scenario{}, &joined, recordEntries(c.scripts())).Steps(p)
}

func (c scriptCluster) claims(r *engine.Run) (cs []reports.Claim) {
	if c.faults {
		r.NotExamined(plan.Unprobed)
	}
	// Tests is the scenario for the remaining entries (tests.go). Say so if the run could not plan it.
	if run := r.Settings.Plan; !slices.Contains(run.Regressions, Tests) || run.LeftOut[Tests] != "" {
		r.NotExamined("The fixed bugs that only a Go test shows: " + Tests + " needs a real binary and its source.")
	}
	model := check.JetStream{Unsynced: c.syncInterval > 0, SyncSeconds: c.syncInterval.Seconds()}
	for _, e := range c.scripts() {
		entryModel := model
		entryModel.StreamPrefix = e.Name + separator
		cs = append(cs, engine.Claim(e.Name, e.Doc+" Checked by running a script against the binary.", entryModel))
		cs = append(cs, plan.WantedAnswerClaims(e.Name+answersSuffix, e.script)...)
	}
	// A stored run may predate some entries, so keep only the claims of the entries that it recorded.
	cs = append(keepRecorded(r, cs),
		engine.Claim("model-allows",
			"Everything that the scripts observed is consistent with a model of JetStream and core NATS.", model),
		plan.NoMissedStepsClaim(), engine.Converged(r))
	// Also compare the replicas' files, for all streams that the scripts have created.
	return append(cs, replicas.Files{Generated: true}.Claims(r)...)
}
