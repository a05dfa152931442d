package load

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file builds a run's workloads from their specs. A workload is a group of test clients together with its claims,
// the statements that checkers decide from the run's history. A [Spec] is a plan's entry for a workload, such as "do:
// publish, to: ORDERS". Its [Definition] turns it into a [Load].

// Context describes the parts of a plan, other than its workloads, that affect how workloads are
// built.
type Context struct {
	Kind     cluster.Kind // the kind of server; "" is plain nats-server
	Topology cluster.Topology
	Account  string            // the default account as the nodes name it; "" for cluster.DefaultAccount
	Objects  []workload.Object // streams and consumers in the plan; workloads create missing targets
	Steps    []engine.StepSpec
	App      bool // the user's application also uses the objects
	// Exploring is set by exploration, the search with many simulated runs. Those runs last only seconds, and their
	// faults are not in Steps.
	Exploring bool
	// FromPlan is set if the specs come from a plan. An explicit rate in a spec is then used as given,
	// and is not scaled down by [workload.Env.Density].
	FromPlan bool
}

// A Load is a workload that has been built for a single run.
type Load struct {
	Spec // with the current name and the default target filled in

	Scope   workload.Scope      // where the clients connect, and in which account
	Clients []workload.Workload // already bound to Scope

	// The workload's extra steps, in the order of a run:
	//
	//	clients start, BeforeFaults, faults, AfterFaults, clients stop and read back, AfterReadBack
	BeforeFaults, AfterFaults, AfterReadBack []engine.Step

	// WhileOneNodeUp, if not nil, is called while only one node has been restarted.
	WhileOneNodeUp func(context.Context, ...cluster.NodeID) error
	Admins         []string // administrators that membershipd's seed file must contain

	// Creates lists the streams and durable consumers (as STREAM/consumer) that exist once the
	// clients have started, and that steps may therefore target.
	Creates  []string
	Accounts []string // accounts that the clients use in addition to Spec.Account

	WriteTarget     string   // the target that must accept writes again after the faults; "" for none
	ReadsBack       bool     // the clients read To back, and a claim compares it with their writes
	ComparedStreams []string // streams (ACCOUNT/STREAM) whose replicas' files must agree at the end

	// LeftOut describes the operations that the clients skip because a user's stream does not support
	// them. Each sentence begins with the workload's name.
	LeftOut []string

	// claims returns the claims before [Load.Claims] adapts or withdraws them for the reasons below. It must depend
	// only on the run, and not on the state of the clients. It may be nil.
	claims func(r *engine.Run) []reports.Claim
	// whyRemoves explains how the stream itself removes messages that the claims expect to find. It
	// is "" if the stream does not.
	whyRemoves string
	// whyUncheckable explains why the claims cannot be checked at all. It is "" if they can.
	whyUncheckable string
	// needsNoAdapting, if not nil, selects the claims that [Load.Claims] must keep unchanged even if there
	// is a reason to adapt or withdraw them.
	needsNoAdapting func(reports.Claim) bool
	// isInScope reports whether an operator's change was made in the workload's account and domain.
	isInScope func(history.Change) bool
}

// A Set holds the workloads of one run.
type Set []Load

// An Error reports an invalid spec.
type Error struct {
	Index int // the spec's position in the list passed to Make
	Spec  Spec
	Err   error
}

func (e *Error) Error() string {
	if e.Spec.To == "" {
		return fmt.Sprintf("%s: %v", e.Spec.Do, e.Err)
	}
	return fmt.Sprintf("%s to %s: %v", e.Spec.Do, e.Spec.To, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// Make builds a Load with new clients for each spec. It starts nothing, so it can also be used just
// to validate specs. The error joins one [*Error] per invalid spec.
func Make(specs []Spec, ctx Context) (Set, error) {
	specs = withDefaults(specs)
	var set Set
	var errs []error
	for i, s := range specs {
		l, err := newSpecBuilder(specs, i, ctx).build()
		if err != nil {
			errs = append(errs, &Error{Index: i, Spec: s, Err: err})
		}
		set = append(set, l)
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	return set, nil
}

// withDefaults returns a copy of specs with former names replaced and default targets filled in.
func withDefaults(specs []Spec) []Spec {
	specs = slices.Clone(specs)
	for i, s := range specs {
		if d, ok := Lookup(s.Do); ok {
			specs[i].Do = d.Name
			specs[i].To = cmp.Or(s.To, d.Default)
		}
	}
	return specs
}

// A specBuilder builds the Load for one spec. It also knows the rest of the plan, including the other
// specs, which may share the spec's stream.
type specBuilder struct {
	Spec
	Context  Context
	allSpecs []Spec
	index    int // the position of Spec in allSpecs
}

func newSpecBuilder(specs []Spec, index int, ctx Context) *specBuilder {
	return &specBuilder{Spec: specs[index], Context: ctx, allSpecs: specs, index: index}
}

// checkSpec validates the spec's target and place, and checks that the spec does not conflict with other specs.
func (b *specBuilder) checkSpec(d Definition) error {
	if err := d.checkTarget(b.To); err != nil {
		return err
	}
	if err := b.checkPlace("from", b.From); err != nil {
		return err
	}
	if err := b.checkNameClash(d); err != nil {
		return err
	}
	return b.checkSharing(d)
}

// build validates the spec and builds its Load.
func (b *specBuilder) build() (Load, error) {
	d, ok := Lookup(b.Do)
	if !ok {
		return Load{}, errors.New("no workload has that name; run 'chaos list --workloads' to see the names")
	}
	if !d.RunsOn(b.Context.Kind) {
		return Load{}, errors.New("the workload tests membershipd, and does not run on plain nats-server")
	}
	if err := b.checkSpec(d); err != nil {
		return Load{}, err
	}
	l, err := d.make(b)
	l.Spec = b.Spec
	l.Scope = b.scope()
	l.isInScope = b.isInScope
	// A writer's stream exists once the clients have started, so steps may target it.
	if d.To != ToConsumer && !d.Has(ReadOnly) && b.Stream() != "" {
		l.Creates = append([]string{b.Stream()}, l.Creates...)
	}
	hasExplicitRate := b.Context.FromPlan && b.volume().Rate > 0
	for i, w := range l.Clients {
		if hasExplicitRate {
			w = fullRate{w} // a simulation must not scale this rate down
		}
		l.Clients[i] = workload.In(l.Scope, w)
	}
	return l, err
}

// Valid names, as nats-server and nats.go check them.
var (
	validStream = regexp.MustCompile(`^[^\s.*>/\\]{1,255}$`)
	validBucket = regexp.MustCompile(`^[A-Za-z0-9_-]{1,250}$`)
)

// checkTarget returns an error unless to is a valid name for the definition's kind of target.
func (d Definition) checkTarget(to string) error {
	valid := validStream.MatchString(to)
	switch d.To {
	case ToNothing:
		if to != "" {
			return errors.New("the workload takes no target: remove 'to'")
		}
		return nil
	case ToConsumer:
		stream, consumer, _ := strings.Cut(to, "/")
		valid = validStream.MatchString(stream) && validStream.MatchString(consumer)
	case ToBucket, ToStore:
		valid = validBucket.MatchString(to)
	case ToSubject:
		valid = subject.Valid(to)
	}
	switch {
	case to == "":
		return fmt.Errorf("'to' is missing: name the %s", d.To)
	case !valid:
		return fmt.Errorf("%q is not a valid %s", to, d.To)
	}
	return nil
}

// checkPlace returns an error if place, where clients are to connect, is set but names no cluster or node. key is the
// option's name, for the error message.
func (b *specBuilder) checkPlace(key, place string) error {
	if _, ok := siteOf(b.topology(), place); !ok && place != "" {
		return fmt.Errorf("%s is %s, but no cluster or node has that name", key, place)
	}
	return nil
}

// topology returns the plan's topology, or the default cluster if the plan has none.
func (b *specBuilder) topology() cluster.Topology {
	return b.Context.Topology.OrDefault()
}

// siteOf returns the cluster named place, or the cluster that contains the node named place.
func siteOf(t cluster.Topology, place string) (cluster.Site, bool) {
	if site, ok := t.Site(place); ok {
		return site, true
	}
	return t.SiteOf(cluster.NodeID(place))
}

// Clients lists the clients of all workloads, in the order in which they are set up and read back.
func (s Set) Clients() (all []workload.Workload) {
	bySetupOrder := func(a, b Load) int { return a.setupOrder() - b.setupOrder() }
	for _, l := range slices.SortedStableFunc(slices.Values(s), bySetupOrder) {
		all = append(all, l.Clients...)
	}
	return all
}

// setupOrder is the sort key for setup. Readers come after the workloads that create their streams. The
// workload that tests membershipd's seed file, its list of initial users, comes first, because a node
// rejects that file once other workloads have added users.
func (l Load) setupOrder() int {
	switch d, _ := Lookup(l.Do); {
	case len(l.Admins) > 0: // only the seed-file workload has Admins
		return 0
	case d.Has(ReadOnly):
		return 2
	}
	return 1
}

// BeforeFaults returns the steps to run after the clients have started and before the faults.
func (s Set) BeforeFaults() []engine.Step {
	return s.steps(func(l Load) []engine.Step { return l.BeforeFaults })
}

// Before returns the steps to run after the faults and before the clients stop.
func (s Set) Before() []engine.Step {
	return s.steps(func(l Load) []engine.Step { return l.AfterFaults })
}

// After returns the steps to run after the clients have read everything back.
func (s Set) After() []engine.Step {
	return s.steps(func(l Load) []engine.Step { return l.AfterReadBack })
}

func (s Set) steps(of func(Load) []engine.Step) (all []engine.Step) {
	for _, l := range s {
		all = append(all, of(l)...)
	}
	return all
}

// Claims returns the claims of all workloads without duplicates, and reports skipped operations to
// r as not checked. Claims about different targets may share an ID; see [NumberDuplicateIDs].
func (s Set) Claims(r *engine.Run) (all []reports.Claim) {
	for _, l := range s {
		for _, sentence := range l.LeftOut {
			r.NotExamined("The workload " + sentence + ".")
		}
		for _, claim := range l.Claims(r) {
			checksTheSame := func(other reports.Claim) bool {
				return other.Spec.Checker == claim.Spec.Checker && bytes.Equal(other.Spec.Params, claim.Spec.Params)
			}
			if !slices.ContainsFunc(all, checksTheSame) {
				all = append(all, claim)
			}
		}
	}
	return all
}

// NumberDuplicateIDs makes claim IDs unique, in place, by numbering repeats: "stream-intact",
// "stream-intact-2".
func NumberDuplicateIDs(cs []reports.Claim) []reports.Claim {
	seen := map[string]int{}
	for i, c := range cs {
		if seen[c.ID]++; seen[c.ID] > 1 {
			cs[i].ID = fmt.Sprintf("%s-%d", c.ID, seen[c.ID])
		}
	}
	return cs
}

// fixedClaims returns a Load.claims function for claims that do not depend on the run.
func fixedClaims(cs ...reports.Claim) func(*engine.Run) []reports.Claim {
	return func(*engine.Run) []reports.Claim { return cs }
}

func clients(ws ...workload.Workload) []workload.Workload { return ws }

// minOps returns how many operations a claim needs to be conclusive: usual, or 1 in the short runs
// of exploration.
func (b *specBuilder) minOps(usual int) int {
	if b.Context.Exploring {
		return 1
	}
	return usual
}
