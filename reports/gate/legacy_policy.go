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

// firstPolicyFormat is the layout of the first release.
const firstPolicyFormat = "unibus-policy/1"

// firstPolicy is a file in firstPolicyFormat.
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

// requirement asks for claims of a scenario or family. The current format has no word for it.
type requirement struct {
	Scenario string    `yaml:"scenario"`
	Variant  string    `yaml:"variant"`
	Claims   yaml.Node `yaml:"claims"` // "all", or ids
	Have     []string  `yaml:"have"`

	ids     []string // of Claims
	control bool     // they must be negative controls
}

// isFirstPolicy looks at the format only.
func isFirstPolicy(b []byte) bool {
	var head struct {
		Format string `yaml:"format"`
	}
	return yaml.Unmarshal(b, &head) == nil && head.Format == firstPolicyFormat
}

// translate gives the policy in the current format, with what that cannot express beside it.
func (f firstPolicy) translate() (Policy, error) {
	p := Policy{Format: PolicyFormat, Name: f.Name, MinSelfTests: f.Controls.MinMutations, BuildKind: f.SubjectKind,
		Build: f.Subject, MaxAge: f.MaxAge, AllowBackends: slices.Compact(slices.Sorted(slices.Values(f.AllowBackends)))}
	if len(f.Require) == 0 {
		return p, errors.New("require is empty, so the policy could not stop anything")
	}
	for i, r := range slices.Concat(f.Require, f.Controls.Required) {
		r.control = i >= len(f.Require)
		all := r.Claims.Kind == yaml.ScalarNode && r.Claims.Value == "all"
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

// requirements applies what a translated policy asks for beyond the current format.
func (d *Decision) requirements(policy Policy, proofs map[string]*reports.Proof) {
	if policy.translation != "" {
		d.add("policy", Passed, "%s", policy.translation)
	}
	for _, r := range policy.requirements {
		what := "require " + r.Scenario
		named := proofs[r.Scenario] != nil // a scenario hides the family of its name
		others, found := false, false
		for _, name := range slices.Sorted(maps.Keys(proofs)) {
			p := proofs[name]
			if !matches(r.Scenario, *p) || named && name != r.Scenario {
				continue
			}
			if v := p.Evidence.Variant; v != r.Variant && !strings.HasPrefix(v, r.Variant+"@") {
				others = true
				continue
			}
			found = true
			if why := r.unmet(p); why != "" {
				d.add(what, Inconclusive, "%s %s.", name, why)
			}
		}
		if others && !found {
			d.add(what, Inconclusive, "It did not run on the variant %q.", r.Variant)
		}
	}
}

// unmet returns why a proof does not meet the requirement, or "".
func (r requirement) unmet(p *reports.Proof) string {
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
