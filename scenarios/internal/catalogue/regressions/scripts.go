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

//go:embed scripts/*.json
var files embed.FS

// A scripted entry has the name of its file. The names of its streams begin with that.
type scripted struct {
	Entry

	script script.Script
	alone  script.Script // with the names that its file has
}

const (
	separator = "_"
	answers   = "-answers" // ends the id of a script's second claim
)

func (e scripted) claims() []string {
	ids := []string{e.Name}
	for _, c := range plan.WantedAnswerClaims(e.Name+answers, e.script) {
		ids = append(ids, c.ID)
	}
	return ids
}

var readScripts = sync.OnceValues(func() (all []scripted, _ error) {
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

// Scripts returns those of the fixed bugs, as their files have them.
func Scripts() (all []script.Script, _ error) {
	entries, err := readScripts()
	for _, e := range entries {
		all = append(all, e.alone)
	}
	return all, err
}

// readScript reads a plan, or that of a finding.
func readScript(file string) (e scripted, _ error) {
	content, err := files.ReadFile("scripts/" + file)
	var finding struct {
		Promise string          `json:"promise"`
		Plan    json.RawMessage `json:"plan"`
	}
	if err := cmp.Or(err, json.Unmarshal(content, &finding)); err != nil {
		return e, err
	}
	if finding.Plan != nil {
		content = finding.Plan
	}
	p, err := plan.Parse(content)
	if err != nil || p.Script == nil {
		return e, cmp.Or(err, errors.New("it has no script; 'chaos shrink' makes one"))
	}
	name := strings.TrimSuffix(file, ".json")
	return scripted{Entry{name, cmp.Or(p.Doc, finding.Promise)}, p.Script.Prefixed(name + separator), *p.Script}, nil
}

// A shared cluster plays all scripts with faults, or all without: a restart hides the bugs that live in memory.
type shared struct {
	name, doc    string
	faults       bool
	syncInterval time.Duration // 0 syncs each write
}

var clusters = []shared{
	{name: "regressions-calls", doc: "that need no fault"},
	{name: "regressions-restarts", doc: "that restart nodes", faults: true},
	{name: "regressions-periodic-sync", doc: "that restart nodes, with --sync 2m", faults: true,
		syncInterval: 2 * time.Minute},
}

func (c shared) scripts() []scripted {
	all, _ := readScripts() // the first step reports it
	return slices.DeleteFunc(slices.Clone(all), func(e scripted) bool { return len(e.script.Faults()) > 0 != c.faults })
}

func (c shared) script() script.Script {
	var all []script.Script
	for _, e := range c.scripts() {
		all = append(all, e.script)
	}
	joined := script.Merge(all...)
	joined.NoLateRemoval = true // or the comparison of replicas would end an outage before it counts
	return joined
}

func (c shared) scenario() engine.Scenario {
	s := engine.Scenario{
		Name: c.name, Family: Family, Only: cluster.Membershipd, Seconds: 60, Unsampled: true, MostlyIdle: true,
		Doc:   "the binary plays the scripts of fixed bugs " + c.doc + ": none of them is back",
		Needs: []cluster.Capability{cluster.CapLifecycle}, Sync: "always", Steps: c.steps, Claims: c.claims,
	}
	if c.syncInterval > 0 {
		s.Sync = c.syncInterval.String()
	}
	return s
}

func (c shared) steps(p *engine.Plan) []engine.Step {
	if _, err := readScripts(); err != nil {
		return []engine.Step{engine.Do("read the scripts", func(context.Context, *engine.Run) error { return err })}
	}
	joined := c.script()
	return plan.ScriptScenario(engine.Scenario{}, &joined, listing(c.scripts())).Steps(p)
}

func (c shared) claims(r *engine.Run) (cs []reports.Claim) {
	if c.faults {
		r.NotExamined(plan.Unprobed)
	}
	if run := r.Settings.Plan; !slices.Contains(run.Regressions, Tests) || run.LeftOut[Tests] != "" {
		r.NotExamined("The fixed bugs that only a Go test shows: " + Tests + " needs a real binary and its source.")
	}
	model := check.JetStream{Unsynced: c.syncInterval > 0, SyncSeconds: c.syncInterval.Seconds()}
	for _, e := range c.scripts() {
		own := model
		own.StreamPrefix = e.Name + separator
		cs = append(cs, engine.Claim(e.Name, e.Doc+" Evidence: a script, played by the binary.", own))
		cs = append(cs, plan.WantedAnswerClaims(e.Name+answers, e.script)...)
	}
	return append(append(listed(r, cs),
		engine.Claim("model-allows", "A model of JetStream and core NATS allows all that the scripts saw.", model),
		plan.NoMissedStepsClaim(), engine.Converged(r)), replicas.Files{Generated: true}.Claims(r)...)
}
