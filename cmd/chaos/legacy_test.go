package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/export"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// storedRun unpacks what an earlier version wrote: signed bundles, their index, and key.pub. Runs on
// real clusters were finished again by their version, without logs and snapshots. To look at one:
//
//	base64 -d run.tar.zst.base64 | tar --zstd -x
func storedRun(t *testing.T, version string) string {
	t.Helper()
	dir := t.TempDir()
	archives, err := filepath.Glob(filepath.Join("testdata", version, "*.tar.zst.base64"))
	noError(t, err)
	for _, file := range archives {
		unpackStored(t, fileText(t, file), dir)
	}
	return dir
}

func unpackStored(t *testing.T, packed, dir string) {
	t.Helper()
	z, err := zstd.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(packed)))
	noError(t, err)
	defer z.Close()
	for archive := tar.NewReader(z); ; {
		head, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		noError(t, err)
		b, err := io.ReadAll(archive)
		noError(t, err)
		at := filepath.Join(dir, head.Name)
		noError(t, os.MkdirAll(filepath.Dir(at), 0o755))
		noError(t, os.WriteFile(at, b, 0o644))
	}
}

func fileText(t *testing.T, path ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(path...))
	noError(t, err)
	return string(b)
}

// proofCommand runs verify, report, sign or gate, and wants an exit code and some words.
func proofCommand(t *testing.T, code int, args []string, says ...string) string {
	t.Helper()
	cmd := gateCmd(scenarios.Expected)
	switch args[0] {
	case "verify":
		cmd = verifyCmd()
	case "report":
		cmd = reportCmd()
	case "sign":
		cmd = signCmd()
	}
	got, out := command(cmd, args[1:]...)
	if got != code || slices.ContainsFunc(says, func(s string) bool { return !strings.Contains(out, s) }) {
		t.Errorf("%v: exit code %d, want %d and %q:\n%s", args, got, code, says, out)
	}
	return out
}

func policyFile(t *testing.T, version int, rest string) string {
	t.Helper()
	at := filepath.Join(t.TempDir(), "policy.yaml")
	noError(t, os.WriteFile(at, fmt.Appendf(nil, "format: unibus-policy/%d\nname: p\n%s\n", version, rest), 0o644))
	return at
}

func TestStoredRunsOpen(t *testing.T) {
	for _, c := range []struct {
		version, scenario, verify string
		unsigned                  int // exit code of a gate without --key
	}{
		{"5da7d72", "foreign-data", "earlier format unibus-proof/1", exitOK},
		{"a1f2d20", "tiny", "earlier format unibus-proof/2", exitInconclusive}, // no scenario of the catalogue
		{"a09a63c", "foreign-data", "only its verdicts were compared", exitOK},
	} {
		t.Run(c.version, func(t *testing.T) {
			run := storedRun(t, c.version)
			key, bundleDir := filepath.Join(run, "key.pub"), filepath.Join(run, c.scenario)
			today := policyFile(t, 2, "require: ["+c.scenario+"]")
			proofCommand(t, c.unsigned, []string{"gate", "--policy", today, run}, "no claim no-unplanned-exit")
			proofCommand(t, exitOK, []string{"gate", "--key", key, "--policy",
				filepath.Join("testdata", c.version, "policy.yaml"), run}, "gate pass")

			drawn := strings.TrimSpace(proofCommand(t, exitOK, []string{"report", bundleDir}))
			if page := fileText(t, drawn); !strings.Contains(page, "PASS") || filepath.Dir(drawn) != run {
				t.Errorf("%s does not say PASS, or is not beside the signed bundle", drawn)
			}
			proofCommand(t, exitOK, []string{"verify", "--key", key, run}, ": pass.", c.verify)

			noError(t, os.Remove(filepath.Join(bundleDir, bundle.AttestationFile)))
			proofCommand(t, exitOK, []string{"report", bundleDir}, filepath.Join(bundleDir, bundle.ReportFile))
			proofCommand(t, exitOK, []string{"verify", bundleDir})
			noError(t, os.WriteFile(filepath.Join(bundleDir, bundle.EventsFile), nil, 0o644))
			proofCommand(t, exitUsage, []string{"verify", bundleDir}, "another digest")
		})
	}
}

// TestStoredFailoversPassTheGate has whole bundles of a build whose elections took up to 9 s. Tighter
// bounds for newer builds must not apply to them.
func TestStoredFailoversPassTheGate(t *testing.T) {
	run := storedRun(t, "6e58a22c")
	key := filepath.Join(run, "key.pub")
	proofCommand(t, exitOK, []string{"verify", "--key", key, run}, ": pass.")
	proofCommand(t, exitOK, []string{"gate", "--key", key, "--policy", "testdata/6e58a22c/policy.yaml", run},
		"gate pass", "dataplane-kill: 21 of 21", "lone-node-n1: 25 of 25", "quorum-loss: 33 of 33")
	drawn := strings.TrimSpace(proofCommand(t, exitOK, []string{"report", filepath.Join(run, "dataplane-kill")}))
	if !strings.Contains(fileText(t, drawn), "PASS") {
		t.Errorf("%s does not say PASS", drawn)
	}
}

func TestStoredQuickFailoverPassesTheGate(t *testing.T) {
	for _, release := range []string{"f3fc52bb", "cb3bef2b", "531ec4e2", "77cd8d2a", "edd52e42"} {
		run := storedRun(t, release)
		key := filepath.Join(run, "key.pub")
		proofCommand(t, exitOK, []string{"verify", "--key", key, run}, ": pass.")
		proofCommand(t, exitOK, []string{"gate", "--key", key, "--policy", "testdata/" + release + "/policy.yaml", run},
			"gate pass")
	}
}

// TestStoredRunRecordsOpen reads an output folder with two runs of one scenario. The first run was interrupted, and
// the second run moved the first run's bundle to .runs/1.
func TestStoredRunRecordsOpen(t *testing.T) {
	out := storedRun(t, "77cd8d2a")
	runs, err := outdir.Runs(out)
	if err != nil || len(runs) != 2 {
		t.Fatalf("got %d runs, want 2: %v", len(runs), err)
	}
	scenario := []string{"dataplane-kill"}
	for i, want := range []struct {
		id, bundleDir, verdict string
		seed                   uint64
		resumable              bool
	}{
		{"r20270104t082643-056112-19270", "dataplane-kill", ": pass.", 7, false},
		{"r20270104t082632-065254-18018", ".runs/1/dataplane-kill", ": inconclusive.", 6, true},
	} {
		run := runs[i]
		if run.Info.ID != want.id || run.Info.Seed != want.seed || run.Resumable() != want.resumable {
			t.Errorf("got %+v with resumable %t, want %+v", run.Info, run.Resumable(), want)
		}
		if !slices.Equal(run.Scenarios, scenario) || !slices.Equal(run.Plan.Scenarios, scenario) ||
			!slices.Equal(run.Families, []string{"dataplane-failover"}) {
			t.Errorf("run %s has the scenarios %q of %q, and the plan %+v", want.id, run.Scenarios, run.Families, run.Plan)
		}
		if !strings.HasSuffix(run.Resume, "RUN_ID="+want.id) || !bytes.Contains(run.Request, []byte(`"membershipd"`)) {
			t.Errorf("run %s has the resume command %q, and the request %s", want.id, run.Resume, run.Request)
		}
		bundleDir := filepath.Join(out, want.bundleDir)
		if !slices.Equal(run.Bundles(), []string{bundleDir}) {
			t.Errorf("run %s has the bundles %q, want %s", want.id, run.Bundles(), bundleDir)
		}
		proofCommand(t, exitOK, []string{"verify", bundleDir}, want.verdict)
	}
}

// TestStoredScriptBundleOpens reads the bundle of a script that publishes one message, and then wants two.
func TestStoredScriptBundleOpens(t *testing.T) {
	bundleDir := filepath.Join(storedRun(t, "77cd8d2a/script"), "jobs")
	proofCommand(t, exitOK, []string{"verify", bundleDir}, ": fail.")
	test, hasScript, err := export.ReadScript(bundleDir)
	if err != nil || !hasScript {
		t.Fatalf("has a script: %t, %v", hasScript, err)
	}
	var subjects []string
	for _, step := range test.Plan.Script.Steps {
		subjects = append(subjects, step.Subject)
	}
	if want := []string{"$JS.API.STREAM.CREATE.JOBS", "jobs", "$JS.API.STREAM.INFO.JOBS"}; !slices.Equal(subjects, want) {
		t.Errorf("the script sends to %q, want %q", subjects, want)
	}
	const failure = "wanted {state.messages: 2}, and got {state.messages: 1}"
	if test.Release != "v2.15.3" || !strings.Contains(test.Defect.Observed, failure) {
		t.Errorf("the failure on %s is %q", test.Release, test.Defect.Observed)
	}
}

// TestStoredJournalsOpen reads the journals of a run that passed and of a run that failed. Each journal must identify
// its bundle, and must still report the outcome after the bundle is deleted.
func TestStoredJournalsOpen(t *testing.T) {
	for _, want := range []struct{ folder, id, scenario, outcome, verdict string }{
		{"edd52e42", "L4QB4W3TKUVTRNNJYNZZHHA52M", "dataplane-kill", "pass", ": pass."},
		{"edd52e42/script", "GUFHK7DZ42HGJ27AFZ43BPMFVO", "jobs", "fail", ": fail."},
	} {
		out := storedRun(t, want.folder)
		bundleDir := filepath.Join(out, want.scenario)
		proofCommand(t, exitOK, []string{"verify", bundleDir}, want.verdict)
		for _, wantDir := range []string{bundleDir, ""} {
			attempts, err := outdir.Attempts(out)
			if err != nil || len(attempts) != 1 {
				t.Fatalf("%s has the attempts %+v, want one: %v", want.folder, attempts, err)
			}
			got := attempts[0]
			if got.ID != want.id || got.Scenario != want.scenario || string(got.Outcome) != want.outcome {
				t.Errorf("got %+v, want %+v", got, want)
			}
			if got.Dir != wantDir {
				t.Errorf("the bundle of %s is at %q, want %q", got.ID, got.Dir, wantDir)
			}
			// The journal's last line is the finished attempt. Every field of that line must have been read.
			lines := strings.Split(strings.TrimSpace(fileText(t, out, outdir.JournalFile)), "\n")
			var stored, read map[string]json.RawMessage
			encoded, err := json.Marshal(got.Attempt)
			noError(t, err)
			noError(t, json.Unmarshal(encoded, &read))
			noError(t, json.Unmarshal([]byte(lines[len(lines)-1]), &stored))
			delete(stored, "format")
			for key, value := range stored {
				if !bytes.Equal(read[key], value) {
					t.Errorf("%s: %s is %s, want %s", want.folder, key, read[key], value)
				}
			}
			noError(t, os.RemoveAll(bundleDir))
		}
	}
}

// TestStoredBinaryPayloadOpens reads the bundle of a script whose first step publishes a payload that is not UTF-8.
func TestStoredBinaryPayloadOpens(t *testing.T) {
	test, hasScript, err := export.ReadScript(filepath.Join(storedRun(t, "edd52e42/script"), "jobs"))
	if err != nil || !hasScript {
		t.Fatalf("has a script: %t, %v", hasScript, err)
	}
	publish := test.Plan.Script.Steps[1] // after the request that creates the stream
	if want := "\xff\x00\xfe"; publish.Data != want {
		t.Errorf("the script sends %q to %s, want %q", publish.Data, publish.Subject, want)
	}
}

// rewrite replaces words in all files of a bundle but its reports, and brings its digests up to date.
func rewrite(t *testing.T, bundleDir string, oldNew ...string) {
	t.Helper()
	files := []string{bundle.EventsFile, bundle.EvidenceFile, bundle.HistoryFile, bundle.JUnitFile,
		bundle.ProofFile, bundle.ReportFile}
	manifest := func(names []string) (lines []byte) {
		for _, name := range names {
			lines = fmt.Appendf(lines, "%x  %s\n", sha256.Sum256([]byte(fileText(t, bundleDir, name))), name)
		}
		return lines
	}
	replace := func(name string, pairs ...string) {
		text := strings.NewReplacer(pairs...).Replace(fileText(t, bundleDir, name))
		noError(t, os.WriteFile(filepath.Join(bundleDir, name), []byte(text), 0o644))
	}
	digest := func() string { return fmt.Sprintf("%x", sha256.Sum256(manifest(files[:3]))) }
	was := digest()
	replace(bundle.EvidenceFile, oldNew...)

	z, err := zstd.NewReader(strings.NewReader(fileText(t, bundleDir, bundle.HistoryFile)))
	noError(t, err)
	defer z.Close()
	record, err := io.ReadAll(z)
	noError(t, err)
	var packed bytes.Buffer
	w, err := zstd.NewWriter(&packed)
	noError(t, err)
	_, err = strings.NewReplacer(oldNew...).WriteString(w, string(record))
	noError(t, errors.Join(err, w.Close()))
	noError(t, os.WriteFile(filepath.Join(bundleDir, bundle.HistoryFile), packed.Bytes(), 0o644))

	replace(bundle.ProofFile, append(oldNew, was, digest())...)
	noError(t, os.WriteFile(filepath.Join(bundleDir, bundle.ManifestFile), manifest(files), 0o644))
}

func TestRecordedVerdictsNeedASignature(t *testing.T) {
	run := storedRun(t, "5da7d72")
	bundleDir, policy := filepath.Join(run, "foreign-data"), policyFile(t, 2, "require: [foreign-data]")
	rewrite(t, bundleDir, `"checker": "availability"`, `"checker": "retired"`)
	proofCommand(t, exitOK, []string{"verify", bundleDir}, "the verdicts of others-serve are the recorded ones")
	proofCommand(t, exitInconclusive, []string{"gate", "--policy", policy, run}, "only with a signature")
	proofCommand(t, exitUsage, []string{"gate", "--key", filepath.Join(run, "key.pub"), "--policy", policy, run},
		"signature is of another bundle")

	key := filepath.Join(t.TempDir(), "key")
	if code, out := command(keygenCmd(), key); code != exitOK {
		t.Fatal(out)
	}
	proofCommand(t, exitUsage, []string{"sign", "--key", key, bundleDir}, "cannot confirm the verdicts of others-serve")
}

func TestEarlierFormatsAreStillChecked(t *testing.T) {
	for says, change := range map[string][]string{
		"status":                  {`"status": "pass"`, `"status": "fail"`},
		"verdict of claim intact": {`"seq":1,"value":"m1"`, `"seq":1,"value":"m2"`},
		"evidence.json is":        {"unibus-proof/2", reports.ProofFormat},
	} {
		bundleDir := filepath.Join(storedRun(t, "a1f2d20"), "tiny")
		rewrite(t, bundleDir, change...)
		proofCommand(t, exitUsage, []string{"verify", bundleDir}, says)
	}
	p, err := bundle.ReadProof(filepath.Join(storedRun(t, "a1f2d20"), "tiny"))
	noError(t, err)
	if len(p.Faults) != 1 || p.Faults[0].Others != "seen bystander" {
		t.Errorf("faults: %+v", p.Faults)
	}
}

func TestStoredPoliciesOpen(t *testing.T) {
	releases := []string{"5da7d72", "a09a63c", "6e58a22c", "f3fc52bb", "cb3bef2b", "531ec4e2", "77cd8d2a", "edd52e42"}
	for _, release := range releases {
		p, err := gate.Parse([]byte(fileText(t, "testdata", release, "built-in-policy.yaml")))
		if err != nil || !slices.Contains(p.Require, "noop-faults") || p.MinSelfTests == 0 || p.BuildKind == "" {
			t.Errorf("%s: %v: %+v", release, err, p)
		}
	}
}

func TestFirstPolicyFormatIsApplied(t *testing.T) {
	run := storedRun(t, "a09a63c")
	const all = "require: [{scenario: foreign-data, claims: all}]\n"
	for _, c := range []struct {
		policy string
		code   int
		says   string
	}{
		{"require: [{scenario: foreign-data, claims: all, have: [copies-agree]}]", exitOK, "all its requirements apply"},
		{"require: [{scenario: foreign-data, claims: [gone]}]", exitInconclusive, "has no claim gone"},
		{"require: [{scenario: foreign-data, variant: nats-server, claims: all}]", exitInconclusive, "the variant"},
		{all + "controls: {required: [{scenario: foreign-data, claims: all}], min_mutations: 999}", exitInconclusive,
			"has no negative control"},
		{all + "subject_kind: other", exitInconclusive, "not other"},
		{all + "subjekt: x", exitUsage, "subjekt"},
		{"require: [{scenario: foreign-data}]", exitUsage, "a list of ids"},
	} {
		proofCommand(t, c.code, []string{"gate", "--policy", policyFile(t, 1, c.policy), run}, c.says)
	}
}

func TestFormerFieldsAreWritten(t *testing.T) {
	out := t.TempDir()
	bundleDir := filepath.Join(out, "one")
	writeBundleOf(t, bundleDir, false, func(*reports.Evidence) {})
	p, err := bundle.ReadProof(bundleDir)
	noError(t, err)
	ev := p.Evidence
	noError(t, outdir.WriteIndex(out, reports.RunInfo{ID: ev.Plan.Run, Missing: []string{"network"}}))
	for document, fields := range map[string][]string{
		fileText(t, bundleDir, bundle.ProofFile): {`"controls":[{"name":`, `"fired":true`,
			`"run":"` + ev.Plan.Run + `","subject":{"kind":"membershipd"`},
		fileText(t, out, outdir.IndexJSON): {`"title":"one"`, `"left_out":["network"]`, `"planned":["one"]`},
	} {
		var compact bytes.Buffer
		noError(t, json.Compact(&compact, []byte(document)))
		for _, f := range fields {
			if !strings.Contains(compact.String(), f) {
				t.Errorf("no %s in %s", f, document)
			}
		}
	}
	rewrite(t, bundleDir, `"fired": true`, `"fired": false`)
	proofCommand(t, exitUsage, []string{"verify", bundleDir}, "controls")
}
