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
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Context is the rest of the plan.
type Context struct {
	Kind     cluster.Kind // of the server; "" is plain nats-server
	Topology cluster.Topology
	Account  string            // the usual one, as nodes name it; "" for that of the harness's configuration
	Objects  []workload.Object // the user's; a workload creates its target if these lack it
	Steps    []engine.StepSpec
	App      bool // a program of the user's works on the objects too
	// Brief is for exploration: runs last seconds, and Steps does not have their faults.
	Brief bool
	// Stated is for the specs of a plan: a rate in them holds whatever the density of the run is.
	Stated bool
}

// Load is a workload that is ready to run once.
type Load struct {
	Spec // with the definition's name, and with its default target

	Scope   workload.Scope
	Clients []workload.Workload // in their scope already
	Begin   []engine.Step       // once the clients have started, before the faults
	Before  []engine.Step       // after the faults, before the clients stop
	After   []engine.Step       // after everything was read back
	// Alone is called while only one node has started again; nil for nothing.
	Alone  func(context.Context, ...cluster.NodeID) error
	Admins []string // that the seed file must have

	// Creates lists the streams, and as STREAM/consumer the durable consumers, that exist once the clients
	// have started. Steps may aim at them.
	Creates  []string
	Accounts []string // that clients use besides Spec.Account

	Writes   string   // the target that must take writes again after the faults; "" for none
	ReadBack bool     // the clients read To back, and a claim compares it with what they wrote
	Replicas []string // ACCOUNT/STREAM, whose files must agree at the end

	// LeftOut says what the clients cannot do on a stream of the user's. Each sentence begins with Do.
	LeftOut []string

	claims func(r *engine.Run) []reports.Claim // it reads only the run, not the clients
	// removes says why the stream removes messages that the claims would miss; "" if it does not.
	removes  string
	unjudged string // why the claims cannot be made at all; "" if they can
	// survives selects the claims that hold although the stream removes messages, or steps change it.
	survives func(reports.Claim) bool
}

// Set is the workloads of one run.
type Set []Load

// Error is what is wrong with one of the specs.
type Error struct {
	Index int // in the list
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

// Make makes new clients for the specs. It starts nothing, so it also validates them. The error joins
// one [*Error] for each spec that is wrong.
func Make(specs []Spec, ctx Context) (Set, error) {
	specs = completed(specs)
	var set Set
	var errs []error
	for i, s := range specs {
		c := &call{Spec: s, Context: ctx, all: specs, index: i}
		l, err := c.load()
		if err != nil {
			errs = append(errs, &Error{i, s, err})
		}
		set = append(set, l)
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	return set, nil
}

// completed gives each spec the name of its definition, and its default target.
func completed(specs []Spec) []Spec {
	specs = slices.Clone(specs)
	for i, s := range specs {
		if d, ok := Lookup(s.Do); ok {
			specs[i].Do, specs[i].To = d.Name, cmp.Or(s.To, d.Default)
		}
	}
	return specs
}

// call is one spec with everything around it.
type call struct {
	Spec
	Context Context
	all     []Spec
	index   int // of Spec in all
}

func (c *call) load() (Load, error) {
	d, ok := Lookup(c.Do)
	if !ok {
		return Load{}, errors.New("no workload has that name; 'chaos list --workloads' has them")
	}
	if !d.RunsOn(c.Context.Kind) {
		return Load{}, errors.New("it tests membershipd, and does not run on plain nats-server")
	}
	if err := cmp.Or(d.checkTarget(c.To), c.checkPlace("from", c.From), c.checkNamesakes(d),
		c.checkSharing(d)); err != nil {
		return Load{}, err
	}
	l, err := d.make(c)
	l.Spec, l.Scope = c.Spec, c.scope()
	if d.To != ToConsumer && !d.Has(Reads) && c.Stream() != "" {
		l.Creates = append([]string{c.Stream()}, l.Creates...)
	}
	for i, w := range l.Clients {
		if c.Context.Stated && c.volume().Rate > 0 {
			w = fullRate{w}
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

func (d Definition) checkTarget(to string) error {
	valid := validStream.MatchString(to)
	switch d.To {
	case ToNothing:
		if to != "" {
			return errors.New("it has no target: remove 'to'")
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
		return fmt.Errorf("%q is no valid %s", to, d.To)
	}
	return nil
}

// checkPlace returns an error unless the topology has a cluster or a node of that name.
func (c *call) checkPlace(key, place string) error {
	if _, ok := siteOf(c.topology(), place); !ok && place != "" {
		return fmt.Errorf("%s is %s, but no cluster or node has that name", key, place)
	}
	return nil
}

func (c *call) topology() cluster.Topology {
	return cluster.Spec{Topology: c.Context.Topology}.Layout()
}

// siteOf returns the cluster of that name, or that of the node.
func siteOf(t cluster.Topology, place string) (cluster.Site, bool) {
	if site, ok := t.Site(place); ok {
		return site, true
	}
	return t.SiteOf(cluster.NodeID(place))
}

// Clients lists the clients of all workloads, in the order in which they are set up and read back.
func (s Set) Clients() (all []workload.Workload) {
	for _, l := range slices.SortedStableFunc(slices.Values(s), func(a, b Load) int { return a.rank() - b.rank() }) {
		all = append(all, l.Clients...)
	}
	return all
}

// rank puts readers behind those that create their stream. The seed file comes first: a node refuses it
// once other workloads have added users.
func (l Load) rank() int {
	switch d, _ := Lookup(l.Do); {
	case len(l.Admins) > 0:
		return 0
	case d.Has(Reads):
		return 2
	}
	return 1
}

// Begin lists the steps between the start of the clients and the faults.
func (s Set) Begin() []engine.Step { return s.steps(func(l Load) []engine.Step { return l.Begin }) }

// Before lists the steps between the faults and the end of the clients.
func (s Set) Before() []engine.Step { return s.steps(func(l Load) []engine.Step { return l.Before }) }

// After lists the steps after everything was read back.
func (s Set) After() []engine.Step { return s.steps(func(l Load) []engine.Step { return l.After }) }

func (s Set) steps(of func(Load) []engine.Step) (all []engine.Step) {
	for _, l := range s {
		all = append(all, of(l)...)
	}
	return all
}

// Claims returns those of all workloads, each once. Claims about different targets may share an id.
func (s Set) Claims(r *engine.Run) (all []reports.Claim) {
	for _, l := range s {
		for _, sentence := range l.LeftOut {
			r.NotExamined("The workload " + sentence + ".")
		}
		for _, c := range l.Claims(r) {
			if !slices.ContainsFunc(all, func(x reports.Claim) bool {
				return x.Spec.Checker == c.Spec.Checker && bytes.Equal(x.Spec.Params, c.Spec.Params)
			}) {
				all = append(all, c)
			}
		}
	}
	return all
}

// Numbered gives claims that share an id one each: "stream-intact", then "stream-intact-2".
func Numbered(cs []reports.Claim) []reports.Claim {
	seen := map[string]int{}
	for i, c := range cs {
		if seen[c.ID]++; seen[c.ID] > 1 {
			cs[i].ID = fmt.Sprintf("%s-%d", c.ID, seen[c.ID])
		}
	}
	return cs
}

// claim is for claims that do not depend on the run.
func claim(cs ...reports.Claim) func(*engine.Run) []reports.Claim {
	return func(*engine.Run) []reports.Claim { return cs }
}

func clients(ws ...workload.Workload) []workload.Workload { return ws }

// least is how many operations a claim demands.
func (c *call) least(usual int) int {
	if c.Context.Brief {
		return 1
	}
	return usual
}
