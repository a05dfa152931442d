// Package gate decides from proof bundles and a [Policy] whether a build may be deployed.
//
// A bundle is the folder with the evidence of one scenario, and a claim is a property that is checked against that
// evidence. The gate does not trust the verdicts in a bundle. It checks the evidence again, using the claims in its
// catalogue of scenarios. Bundles in an earlier format are an exception: see proof_v1_v2.go.
//
// An output folder can hold several runs. [Gate.Choose] selects one, called the judged run, which must satisfy the
// policy by itself. Failures of the same binary in other attempts can still block the deployment, so that rerunning a
// scenario until it passes does not get a build through: see attempts.go.
package gate

import (
	"bytes"
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/sut/base/spelling"
)

// PolicyFormat names the layout of a policy file.
const PolicyFormat = "unibus-policy/2"

// maxPolicyBytes bounds a policy file; real ones have two kilobytes.
const maxPolicyBytes = 1 << 20

// ErrPolicy is wrapped by every error about a policy's content.
var ErrPolicy = errors.New("the policy cannot be used")

//go:embed default.yaml
var defaultYAML []byte

var digestForm = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// maxAge finds that key and its value. The YAML decoder knows no days.
var maxAge = regexp.MustCompile(`(max_age["']?\s*:\s*["']?)([\w.]+)`)

// Bound limits one figure of one claim.
type Bound struct {
	Scenario string   `yaml:"scenario"`
	Claim    string   `yaml:"claim"`
	Figure   string   `yaml:"figure"`
	Max      *float64 `yaml:"max"`
}

// Policy says what must be shown. Beside that, everything that the run planned must pass.
type Policy struct {
	Format  string   `yaml:"format"`
	Name    string   `yaml:"name"`
	Require []string `yaml:"require"` // scenarios or families that the run must include
	// planned scenarios or families that the machine may lack support for
	AllowNotRun   []string      `yaml:"allow_not_run"`
	MinSelfTests  int           `yaml:"min_self_tests"` // corrupted histories that the checkers must have detected
	BuildKind     string        `yaml:"build_kind"`     // "membershipd", or "" for any
	Build         string        `yaml:"build"`          // sha256:<hex> of the binary, or "" for any
	MaxAge        time.Duration `yaml:"max_age"`        // 0 for any age
	AllowBackends []string      `yaml:"allow_backends"` // empty for any
	Bounds        []Bound       `yaml:"bounds"`
	// AcceptCosts are known increases of what the build uses.
	AcceptCosts []AcceptedCost `yaml:"accept_costs"`
	// RequireRegressions demands each scenario in [reports.Plan.Regressions].
	RequireRegressions bool `yaml:"require_regressions"`
	// RequireDefaults demands each scenario in [reports.Plan.Defaults].
	RequireDefaults bool `yaml:"require_defaults"`
	// RequireRealUpgrade, if true, demands a passed upgrade from another build. If it is nil, a run needs no upgrade, but
	// must not have used a stand-in for the earlier build; see [reports.Evidence.StandsInFor].
	RequireRealUpgrade *bool `yaml:"require_real_upgrade"`
	// RequireNightBaseline demands that a night explores against an earlier build. No bundle shows that, so
	// 'chaos nightly' checks it, and [Gate] does not.
	RequireNightBaseline bool `yaml:"require_night_baseline"`

	// Of a policy in an earlier format: what it asks for beyond the above, and how it is read.
	requirements []requirement
	translation  string
}

// DefaultYAML is the built-in policy as a file.
func DefaultYAML() []byte { return slices.Clone(defaultYAML) }

// Default is the built-in policy.
func Default() (Policy, error) { return Parse(defaultYAML) }

// Parse reads a policy, YAML or JSON. It is strict, because a misspelt requirement would be none.
func Parse(b []byte) (Policy, error) {
	if len(b) > maxPolicyBytes {
		return Policy{}, fmt.Errorf("%w: it is larger than %d bytes", ErrPolicy, maxPolicyBytes)
	}
	b = maxAge.ReplaceAllFunc(b, func(pair []byte) []byte {
		m := maxAge.FindStringSubmatch(string(pair))
		return []byte(m[1] + spelling.WithoutDays(m[2]))
	})
	var p Policy
	d := yaml.NewDecoder(bytes.NewReader(b))
	d.KnownFields(true)
	var err error
	if isFirstPolicy(b) {
		var first firstPolicy
		if err = d.Decode(&first); err == nil {
			p, err = first.translate()
		}
	} else {
		err = d.Decode(&p)
	}
	if errors.Is(err, io.EOF) {
		return Policy{}, fmt.Errorf("%w: it is empty", ErrPolicy)
	}
	if err != nil {
		return Policy{}, fmt.Errorf("%w: %s", ErrPolicy, strings.ReplaceAll(err.Error(), "\n", " "))
	}
	if !onlyEmptyDocuments(d) {
		return Policy{}, fmt.Errorf("%w: something follows the first document", ErrPolicy)
	}
	if err := p.check(); err != nil {
		return Policy{}, fmt.Errorf("%w: %w", ErrPolicy, err)
	}
	return p, nil
}

// onlyEmptyDocuments reads to the end. A last "---" begins a document without content.
func onlyEmptyDocuments(d *yaml.Decoder) bool {
	for {
		var rest *struct{}
		if err := d.Decode(&rest); err != nil || rest != nil {
			return errors.Is(err, io.EOF)
		}
	}
}

func (p Policy) check() error {
	switch {
	case p.Format != PolicyFormat:
		return fmt.Errorf("format is %q, this version reads %q", p.Format, PolicyFormat)
	case len(p.Require) == 0:
		return errors.New("require is empty, so the policy could not stop anything")
	case p.Build != "" && !digestForm.MatchString(p.Build):
		return fmt.Errorf("build is %q; want sha256: and 64 hex digits", p.Build)
	case p.MaxAge < 0:
		return fmt.Errorf("max_age is %s", p.MaxAge)
	case p.MinSelfTests < 0:
		return fmt.Errorf("min_self_tests is %d", p.MinSelfTests)
	}
	for name, list := range map[string][]string{"require": p.Require, "allow_not_run": p.AllowNotRun,
		"allow_backends": p.AllowBackends} {
		sorted := slices.Sorted(slices.Values(list))
		if slices.Contains(list, "") || len(slices.Compact(sorted)) < len(list) {
			return fmt.Errorf("%s has an empty or a duplicate name", name)
		}
	}
	for _, name := range p.Require {
		if slices.Contains(p.AllowNotRun, name) {
			return fmt.Errorf("%s is required, and allow_not_run has it too", name)
		}
	}
	return cmp.Or(checkBounds(p.Bounds), checkAcceptedCosts(p.AcceptCosts))
}

func checkBounds(bs []Bound) error {
	for i, b := range bs {
		switch {
		case b.Scenario == "" || b.Claim == "" || b.Figure == "":
			return fmt.Errorf("bounds entry %d must name scenario, claim and figure", i+1)
		case b.Max == nil:
			return fmt.Errorf("bounds entry %d (%s %s) has no max", i+1, b.Scenario, b.Figure)
		case math.IsNaN(*b.Max) || math.IsInf(*b.Max, 0):
			return fmt.Errorf("bounds entry %d (%s %s) has no finite max", i+1, b.Scenario, b.Figure)
		}
	}
	return nil
}
