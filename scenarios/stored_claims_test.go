package scenarios_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

var recordTo = flag.String("record-to", "", "store the claims of all scenarios in this new `file`")

// TestStoredEvidenceKeepsItsClaims reads the evidence of each release's dry runs. The gate judges a
// stored bundle by the claims that today's catalogue derives for it, so these must stay the same.
// Steps and sentences may change. A new claim or bound must depend on a new input of the claims.
func TestStoredEvidenceKeepsItsClaims(t *testing.T) {
	if *recordTo != "" {
		recordClaims(t)
		return
	}
	files, err := filepath.Glob("testdata/*/claims.jsonl.zst")
	if len(files) == 0 {
		t.Fatalf("no claims of releases: %v", err)
	}
	for _, file := range files {
		packed, err := os.ReadFile(file)
		noError(t, err)
		lines, err := zstd.DecodeTo(nil, packed)
		noError(t, err)
		for line := range bytes.Lines(lines) {
			var ev reports.Evidence
			noError(t, history.DecodeJSON(line, &ev))
			if err := keepsClaims(ev); err != nil {
				t.Errorf("%s: %s on %s, seed %d, inputs %s:\n%v", file, ev.Scenario, ev.Build.Kind, ev.Seed, ev.Inputs, err)
			}
		}
	}
}

func keepsClaims(ev reports.Evidence) error {
	// A dry run has no history. That of a real run of the regressions lists the entries of its release.
	entries := history.Event{Kind: "note", Name: "entries"}
	for _, c := range ev.Claims {
		entries.Detail += c.ID + " "
	}
	today, err := scenarios.Expected(ev, &history.History{Events: []history.Event{entries}})
	if err != nil {
		return err
	}
	if today.Family != ev.Family {
		return fmt.Errorf("the family was %s, and is %s", ev.Family, today.Family)
	}
	var errs []error
	was, is := demands(ev.Claims), demands(today.Claims)
	for id := range was {
		if is[id] != was[id] {
			errs = append(errs, fmt.Errorf("the claim %s\n  was: %s\n  is:  %s", id, was[id], is[id]))
		}
		delete(is, id)
	}
	for id := range is {
		errs = append(errs, fmt.Errorf("the claim %s is new", id))
	}
	return errors.Join(errs...)
}

// demands has all that decides whether a claim holds, by its ID.
func demands(claims []reports.Claim) map[string]string {
	all := map[string]string{}
	for _, c := range claims {
		all[c.ID] += fmt.Sprintf("%s %s, expects %s %q, information %t", c.Spec.Checker, c.Spec.Params, c.Expect,
			c.ExpectCode, c.Information)
	}
	return all
}

func recordClaims(t *testing.T) {
	f, err := os.OpenFile(*recordTo, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	noError(t, err)
	z, err := zstd.NewWriter(f, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	noError(t, err)
	builds := map[cluster.Kind]cluster.Build{cluster.Membershipd: {Kind: cluster.Membershipd},
		cluster.NATSServer: {Kind: cluster.NATSServer, Version: program.LatestServer}}
	settings := []engine.Settings{{Seed: 1}, {Seed: 2}, {Seed: 3}, {Seed: 1, Full: true}, {Seed: 2, Density: 0.25}}
	for _, s := range scenarios.All() {
		for _, kind := range enginetest.Kinds(s) {
			for _, set := range settings {
				set.Backend = enginetest.DryRun(t, s, kind, set.Seed, set.Full).Settings.Backend
				set.Build, set.NATSServer = builds[kind], builds[cluster.NATSServer]
				r, err := engine.DryRun(s, set)
				noError(t, err)
				ev := reports.Evidence{Format: reports.EvidenceFormat, Scenario: s.Name, Family: s.Family,
					Variant: s.Variant(), Seed: set.Seed,
					Build: reports.Build{Kind: string(r.Build.Kind), Version: r.Build.Version}}
				ev.Claims, ev.Inputs, err = r.Claims()
				noError(t, errors.Join(err, keepsClaims(ev), json.NewEncoder(z).Encode(ev)))
			}
		}
	}
	noError(t, errors.Join(z.Close(), f.Close()))
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
