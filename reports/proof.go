package reports

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Formats of evidence.json and proof.json.
const (
	EvidenceFormat = "unibus-evidence/3"
	ProofFormat    = "unibus-proof/3"
)

// Claim is a sentence about the cluster with the checker that judges it.
type Claim struct {
	ID   string     `json:"id"`   // unique within the scenario: "stream-intact"
	Text string     `json:"text"` // "No acknowledged message is lost."
	Spec check.Spec `json:"check"`
	// Expect is Pass, or Fail for a negative control, which must then fail with ExpectCode.
	Expect     check.Verdict `json:"expect"`
	ExpectCode string        `json:"expect_code,omitempty"`
	// Information is shown and does not count, because the claim is no promise.
	Information bool `json:"information,omitempty"`
	// FormerID also names a claim about an application: "app-works-2" for "app-works-billing".
	FormerID string `json:"former_id,omitempty"`
}

// NegativeControl reports whether the claim must fail, to show that its checker can detect a
// problem.
func (c Claim) NegativeControl() bool { return c.Expect == check.Fail }

// Build is a program: the one under test, or the harness.
type Build struct {
	Kind    string `json:"kind"` // "membershipd", "nats-server" or "chaos"
	Version string `json:"version"`
	Digest  string `json:"digest"` // sha256:<hex> of the binary; for chaos, of its source and toolchain
	// Commit is that of the clone in which the daemon was built, if any, with "-dirty" if its sources were changed.
	Commit string `json:"commit,omitempty"`
	// Embeds is the nats-server release in membershipd, such as "v2.15.4". Proofs up to 0.8.0 do not record it.
	Embeds string `json:"embeds,omitempty"`
	// Sync is JetStream's sync policy in this run: "always", an interval, or why it has neither.
	Sync string `json:"sync,omitempty"`
	// FileSystem is the model of the nodes' disks, if the run chose one.
	FileSystem string `json:"file_system,omitempty"`
	// OwnConfig means that the user's configuration was tested. The bundle does not contain it.
	OwnConfig bool `json:"own_config,omitempty"`
}

// Environment is the machine that a scenario ran on.
type Environment struct {
	Backend string `json:"backend"` // "docker", "process" or "simulation"
	Engine  string `json:"engine,omitempty"`
	OS      string `json:"os"`
	Kernel  string `json:"kernel"`
	Arch    string `json:"arch"`
	CPUs    int    `json:"cpus"`
	Go      string `json:"go"`
	// Clusters is how many clusters could run at once. Above 1, timing figures are not comparable.
	Clusters int               `json:"clusters"`
	Images   map[string]string `json:"images,omitempty"` // name -> image id
}

// Simulated reports whether the run was one in virtual time, which its seed repeats exactly.
func (e Environment) Simulated() bool { return e.Backend == "simulation" }

// Plan is what a whole run was meant to do. Every bundle of the run has the plan, even if the run was sharded, so that
// a missing or replaced bundle can be noticed. A run can be extended with more scenarios, as 'make gate' does after
// 'make chaos'. The later bundles then have a longer plan that includes the earlier one.
type Plan struct {
	Run       string   `json:"run"`       // id of the run
	Scenarios []string `json:"scenarios"` // names, sorted
	// Regressions are the scenarios of fixed bugs that the harness has for the build, planned or not.
	Regressions []string `json:"regressions,omitempty"`
	// Defaults are the other scenarios of a default run on the build, planned or not.
	Defaults []string `json:"defaults,omitempty"`
	// LeftOut has the reason for each scenario that the run could not plan for the build.
	LeftOut map[string]string `json:"left_out,omitempty"`
}

// Includes reports whether p has every scenario of other.
func (p Plan) Includes(other Plan) bool {
	return !slices.ContainsFunc(other.Scenarios, func(name string) bool { return !slices.Contains(p.Scenarios, name) })
}

// Latest returns the later of two plans of one run, which is the plan that includes the other.
func (p Plan) Latest(other Plan) Plan {
	if other.Includes(p) {
		return other
	}
	return p
}

// Evidence is everything that is known before judgement. It is on disk before the first checker
// runs.
type Evidence struct {
	Format   string      `json:"format"`
	Plan     Plan        `json:"plan"`
	Scenario string      `json:"scenario"`
	Family   string      `json:"family"` // the group of scenarios that policies may ask for
	Doc      string      `json:"doc"`
	Variant  string      `json:"variant,omitempty"` // "nats-server" for a negative control that runs on it
	Seed     uint64      `json:"seed"`
	Command  string      `json:"command"` // runs the scenario again
	Started  time.Time   `json:"started"`
	Seconds  float64     `json:"seconds"`
	Build    Build       `json:"build"` // under test
	Harness  Build       `json:"harness"`
	Env      Environment `json:"environment"`
	Claims   []Claim     `json:"claims"`
	// Inputs are the facts from which the harness derived the claims. Only the harness reads them.
	Inputs json.RawMessage `json:"inputs,omitempty"`
	NotRun string          `json:"not_run,omitempty"` // why the scenario could not run here; it then has no history
	Errors []string        `json:"errors,omitempty"`  // failures of the harness; any makes the result inconclusive
	// NotExamined has a sentence for each thing that a reader may expect the verdict to cover, and
	// that no claim does. Reports show them beside the verdict. They do not change it.
	NotExamined []string `json:"not_examined,omitempty"`
	// EachObject asks for a self-test of each stream, bucket and consumer that had traffic. The run is
	// inconclusive if a loss in one would not have shown, unless Unjudged names it.
	EachObject bool     `json:"each_object,omitempty"`
	Unjudged   []string `json:"unjudged,omitempty"`
	// Rules is the revision of the rules by which configurations excuse missing messages.
	Rules int `json:"rules,omitempty"`
	// Repeats is the evidence digest of the inconclusive run that this one repeats, see [Proof.Replaces].
	Repeats string `json:"repeats,omitempty"`
	// Interrupted means that the harness was told to stop before the scenario had ended.
	Interrupted bool `json:"interrupted,omitempty"`
	// MachineProblem is set if the harness has measured one. Errors has its reason too.
	MachineProblem *MachineProblem `json:"machine_problem,omitempty"`
	// UpgradedFrom is the digest of the binary with which an upgrade began. It is "" if the present source stood in.
	UpgradedFrom string `json:"upgraded_from,omitempty"`
	// StandsInFor names the earlier build that the scenario should have upgraded from or compared costs with, and says
	// why that build was not available.
	StandsInFor string `json:"stands_in_for,omitempty"`
}

// Name is the scenario with its variant, for people.
func (ev Evidence) Name() string {
	if ev.Variant == "" {
		return ev.Scenario
	}
	return ev.Scenario + " on " + ev.Variant
}

// ClaimResult is a claim with the result of its checker.
type ClaimResult struct {
	Claim  Claim        `json:"claim"`
	Result check.Result `json:"result"`
	// Satisfied: the checker gave the expected verdict and, for a negative control, the expected code.
	Satisfied bool `json:"satisfied"`
}

// SelfTest is one corrupted copy of the history, given to the checker of a claim that had passed.
type SelfTest struct {
	Corruption string        `json:"corruption"` // "drop-acked"
	Claim      string        `json:"claim"`      // id
	Want       string        `json:"want"`       // code
	Got        check.Verdict `json:"got"`
	Code       string        `json:"code,omitempty"`
	Detected   bool          `json:"detected"`
	Skipped    bool          `json:"skipped,omitempty"` // the history has nothing to corrupt in this way
	Note       string        `json:"note,omitempty"`    // what was changed, or why it was skipped
	Object     string        `json:"object,omitempty"`  // see [Evidence.EachObject]; Claim is the one that objected
}

// Status of a proof.
type Status string

// Statuses.
const (
	StatusPass         Status = "pass"
	StatusFail         Status = "fail"
	StatusInconclusive Status = "inconclusive"
	StatusNotRun       Status = "not-run"
)

// Proof is the judgement of a bundle. It follows from the evidence alone, so it can be computed
// again.
type Proof struct {
	Format    string             `json:"format"`
	Evidence  Evidence           `json:"evidence"`
	Status    Status             `json:"status"`
	Why       string             `json:"why"` // the reason for the status, then warnings and what was not examined
	Claims    []ClaimResult      `json:"claims"`
	SelfTests []SelfTest         `json:"self_tests"`
	Faults    []history.FaultRun `json:"faults"` // with their measured effect
	Ops       int                `json:"ops"`    // recorded operations
	// Stopped says at which step and why the cluster did not let the scenario go on; "" if it did.
	Stopped string `json:"stopped,omitempty"`
	// Diagnoses explain the failed claims. Proofs of earlier versions have none, so read [Proof.Failures].
	Diagnoses []Diagnosis `json:"failures,omitempty"`
	// Warned does the same for warnings. Read [Proof.Warnings].
	Warned []Diagnosis `json:"warnings,omitempty"`
	// EvidenceDigest is the sha256 of the manifest as it was sealed. It ties the proof to its
	// evidence.
	EvidenceDigest string `json:"evidence_digest"`
	// JudgedBy is the digest of the code that judged. Another version may word results differently and
	// have other self-tests, so verification then compares only verdicts.
	JudgedBy string `json:"judged_by"`
}

// StatusError says that something ran, and did not pass. Other errors mean that it could not run.
type StatusError struct {
	Status Status // fail or inconclusive
	Err    error
}

func (e *StatusError) Error() string { return e.Err.Error() }

// Unwrap returns the reason.
func (e *StatusError) Unwrap() error { return e.Err }

// Errorf makes a StatusError.
func (s Status) Errorf(format string, args ...any) error {
	return &StatusError{s, fmt.Errorf(format, args...)}
}

// Codes of results that no checker has produced.
const (
	CodeCrashed   = "checker-crashed"   // the checker panicked
	CodeRejected  = "checker-rejected"  // no such checker, or parameters that it does not have
	CodeNotFinite = "figure-not-finite" // a figure was infinite or not a number
	CodeNotJudged = "not-judged"        // the scenario did not run
)

// Word is the status as reports show it.
func (s Status) Word() string { return strings.ToUpper(strings.ReplaceAll(string(s), "-", " ")) }

const appPrefix = "app-"

// AboutApp reports whether the claim is about the user's application. Reports list such claims first.
func (c Claim) AboutApp() bool { return strings.HasPrefix(c.ID, appPrefix) }

// WithoutWorkaround is the prefix of [Evidence.Doc] for a scenario that disables one of the daemon's workarounds. Such
// a scenario is meant to fail, so its failure does not count against the binary.
const WithoutWorkaround = "without the workaround "

// IsMeasured reports whether the claim's figures are those of steps, whose names tell a reader little.
func (r ClaimResult) IsMeasured() bool { return r.Claim.Spec.Checker == check.Measured{}.Name() }
