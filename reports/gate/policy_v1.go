package gate

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/reports"
)

// A policy says which test results a build needs before it may be deployed. This file reads policies in the first
// release's format, and translates them to the current format. Requirements that the current format cannot express are
// kept in unexported fields of the [Policy] and still enforced, so that an upgrade does not weaken a policy.
//
// The result of a scenario is its proof, which has a verdict for each claim, such as "no acked message is lost". A
// family is a group of related scenarios.

// firstPolicyFormat identifies the first release's policy format.
const firstPolicyFormat = "unibus-policy/1"

// firstPolicy is the layout of a file in firstPolicyFormat.
type firstPolicy struct {
	Format   string        `yaml:"format"`
	Name     string        `yaml:"name"`
	Require  []requirement `yaml:"require"`
	Controls struct {
		Required     []requirement `yaml:"required"`
		MinMutations int           `yaml:"min_mutations"`
	} `yaml:"controls"`
	SubjectKind   string        `yaml:"subject_kind"`
	Subject       string        `yaml:"subject"`
	MaxAge        time.Duration `yaml:"max_age"`
	AllowBackends []string      `yaml:"allow_backends"`
	Bounds        []struct {
		Bound   `yaml:",inline"`
		Variant string `yaml:"variant"`
	} `yaml:"bounds"`
}

// A requirement demands particular claims of a scenario or family. The current format has no equivalent.
type requirement struct {
	Scenario string    `yaml:"scenario"`
	Variant  string    `yaml:"variant"` // "nats-server" for a run on that server instead of the build under test
	Claims   yaml.Node `yaml:"claims"`  // "all", or a list of claim IDs
	Have     []string  `yaml:"have"`    // further claim IDs that must exist and be satisfied

	ids     []string // Claims, decoded; nil for "all"
	control bool     // the claims must be negative controls, which are expected to fail
}

// isFirstPolicy reports whether the YAML document b declares firstPolicyFormat.
func isFirstPolicy(b []byte) bool {
	var head struct {
		Format string `yaml:"format"`
	}
	return yaml.Unmarshal(b, &head) == nil && head.Format == firstPolicyFormat
}

// translate converts f to the current format.
func (f firstPolicy) translate() (Policy, error) {
	p := Policy{Format: PolicyFormat, Name: f.Name, MinSelfTests: f.Controls.MinMutations, BuildKind: f.SubjectKind,
		Build: f.Subject, MaxAge: f.MaxAge, AllowBackends: slices.Compact(slices.Sorted(slices.Values(f.AllowBackends)))}
	if len(f.Require) == 0 {
		return p, errors.New("require is empty, so the policy could not stop anything")
	}
	for i, r := range slices.Concat(f.Require, f.Controls.Required) {
		r.control = i >= len(f.Require)
		all := r.Claims.Kind == yaml.ScalarNode && r.Claims.Value == "all"
		// Kind is 0 if the key is absent.
		if !all && (r.Claims.Kind == 0 || r.Claims.Decode(&r.ids) != nil || len(r.ids) == 0) {
			return p, fmt.Errorf("the claims of %q must be \"all\" or a list of ids", r.Scenario)
		}
		p.requirements = append(p.requirements, r)
		if !slices.Contains(p.Require, r.Scenario) {
			p.Require = append(p.Require, r.Scenario)
		}
	}
	p.translation = "It is a " + firstPolicyFormat + " file, and all its requirements apply. Beyond " +
		"them, all bundles must be of one run, every scenario that ran must pass with all its claims, and " +
		"min_mutations counts the self-tests of all scenarios."
	for _, b := range f.Bounds {
		p.Bounds = append(p.Bounds, b.Bound)
		if b.Variant != "" {
			p.translation += fmt.Sprintf(" The variant %q of a bound has no counterpart: the bound applies to the "+
				"scenario %s.", b.Variant, b.Scenario)
		}
	}
	return p, nil
}

// checkRequirements enforces the parts of a translated policy that the current format cannot express.
func (d *Decision) checkRequirements(policy Policy, proofs map[string]*reports.Proof) {
	if policy.translation != "" {
		d.add("policy", Passed, "%s", policy.translation)
	}
	for _, r := range policy.requirements {
		what := "require " + r.Scenario
		namesScenario := proofs[r.Scenario] != nil // a scenario takes precedence over a family of the same name
		otherVariant, found := false, false
		for _, name := range slices.Sorted(maps.Keys(proofs)) {
			p := proofs[name]
			if !matches(r.Scenario, *p) || namesScenario && name != r.Scenario {
				continue
			}
			if v := p.Evidence.Variant; v != r.Variant && !strings.HasPrefix(v, r.Variant+"@") {
				otherVariant = true
				continue
			}
			found = true
			if why := r.whyUnmet(p); why != "" {
				d.add(what, Inconclusive, "%s %s.", name, why)
			}
		}
		// A scenario that did not run at all is not reported here, because translate has also put it in Policy.Require.
		if otherVariant && !found {
			d.add(what, Inconclusive, "It did not run on the variant %q.", r.Variant)
		}
	}
}

// whyUnmet returns why a proof does not meet the requirement, or "".
func (r requirement) whyUnmet(p *reports.Proof) string {
	if p.Status != reports.StatusPass {
		return "has not passed"
	}
	for _, id := range slices.Concat(r.Have, r.ids) {
		switch i := claimIndex(p, id); {
		case i < 0:
			return "has no claim " + id
		case !p.Claims[i].Satisfied:
			return "does not satisfy the claim " + id
		case r.control && slices.Contains(r.ids, id) && !p.Claims[i].Claim.NegativeControl():
			return "has " + id + ", but not as a negative control"
		}
	}
	negative := func(c reports.ClaimResult) bool { return c.Claim.NegativeControl() }
	if r.control && !slices.ContainsFunc(p.Claims, negative) {
		return "has no negative control"
	}
	return ""
}
