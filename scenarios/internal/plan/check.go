package plan

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/natsconf"
)

// This file validates a plan before anything starts. An invalid plan would otherwise fail minutes into a run, possibly
// in a way that looks like a bug in the server.
//
// Validation collects as many mistakes as it can, but proceeds in stages: size limits, the topology, objects and
// workloads, and finally steps. Each stage relies on the earlier stages, so it runs only if they found nothing that it
// depends on.

// maxReplicas is the highest replica count that nats-server accepts.
const maxReplicas = 5

// A Part is a top-level key of a plan. It locates a [Mistake].
type Part string

// The parts in which mistakes are reported.
const (
	InName      Part = "name"
	InTopology  Part = "topology"
	InObjects   Part = "objects"   // the streams and consumers that the plan creates
	InWorkloads Part = "workloads" // the groups of test clients
	InSteps     Part = "steps"     // faults, operator actions and waits
	InRandom    Part = "random"    // random faults
	InChecks    Part = "checks"
)

// Mistake is one reason why a plan cannot run.
type Mistake struct {
	Part  Part
	Index int // the index within Part if Part is a list, and otherwise 0
	Err   error
}

// Mistakes is an error that prints one line for each mistake, such as "steps[2]: ...".
type Mistakes []Mistake

func (ms Mistakes) Error() string {
	var lines []string
	for _, m := range ms {
		where := string(m.Part)
		if m.Part == InObjects || m.Part == InWorkloads || m.Part == InSteps {
			where += fmt.Sprintf("[%d]", m.Index)
		}
		lines = append(lines, fmt.Sprintf("%s: %v", where, m.Err))
	}
	return strings.Join(lines, "\n")
}

// add appends err as a mistake, unless err is nil. A joined error becomes one mistake for each of its errors. Workload
// and step errors carry their own location, which overrides part and index.
func (ms *Mistakes) add(part Part, index int, err error) {
	var loadErr *load.Error
	var stepErr *engine.StepError
	switch joined, ok := err.(interface{ Unwrap() []error }); { //nolint:errorlint // only the outermost one
	case err == nil:
	case ok:
		for _, one := range joined.Unwrap() {
			ms.add(part, index, one)
		}
	case errors.As(err, &loadErr):
		*ms = append(*ms, Mistake{Part: InWorkloads, Index: loadErr.Index, Err: err})
	case errors.As(err, &stepErr):
		*ms = append(*ms, Mistake{Part: InSteps, Index: stepErr.Index, Err: stepErr.Err})
	default:
		*ms = append(*ms, Mistake{Part: part, Index: index, Err: err})
	}
}

func (ms Mistakes) err() error {
	if len(ms) == 0 {
		return nil
	}
	return ms
}

// validName matches plan names. The name becomes a report's folder and is printed, so it must not be able to escape the
// parent folder or contain control characters.
var validName = regexp.MustCompile(`^[^./\\\pC][^/\\\pC]*$`)

// Check returns an error if the plan cannot run. The error is of type [Mistakes], unless parts of the plan were
// withheld or the error is in its script. Check starts nothing.
func (p Plan) Check() error {
	if len(p.RedactedParts) > 0 {
		return fmt.Errorf("the plan was printed without %s: run the file or the scenario that it was printed from",
			strings.Join(p.RedactedParts, ", "))
	}
	if err := p.checkLimits(); err != nil {
		return err
	}
	var ms Mistakes
	if !validName.MatchString(p.Name) {
		ms.add(InName, 0, fmt.Errorf("%q cannot name a report's folder: use a name without slashes, "+
			"control characters or a leading dot", p.Name))
	}
	ms.add(InTopology, 0, p.FileSystem.Check())
	ms.add(InTopology, 0, failover.Check(time.Duration(p.FailoverAfter)))
	if err := p.checkTopology(); err != nil {
		return append(ms, Mistake{Part: InTopology, Index: 0, Err: err}) // all remaining checks depend on the topology
	}
	// A script brings its own requests and faults, so the remaining checks do not apply to it.
	if p.Script != nil {
		if err := ms.err(); err != nil {
			return err
		}
		return p.checkScript()
	}
	if p.App != nil {
		// The user's application has no Part of its own.
		ms.add(InName, 0, p.App.Check(p.Layout()))
	}
	for i, s := range p.Workloads {
		ms.add(InWorkloads, i, p.checkAccount(s.Account))
	}
	if len(p.Workloads) == 0 {
		ms.add(InWorkloads, 0, errors.New("the plan has no workload, so nothing would be checked"))
	}
	// Building the workloads validates them, and shows which accounts and streams they use.
	loads, err := p.loads(p.ServerKind())
	ms.add(InWorkloads, 0, err)
	for i, l := range loads {
		for _, name := range l.Accounts {
			ms.add(InWorkloads, i, p.checkAccount(name))
		}
	}
	objects := p.targets(loads)
	for i := range p.Objects {
		ms.add(InObjects, i, p.checkObject(i, objects))
	}
	p.checkCycles(&ms)
	if len(ms) > 0 {
		return ms // the steps cannot be checked without valid streams and consumers
	}
	p.Steps = p.qualifiedSteps(objects)
	p.checkSteps(&ms, objects)
	if p.Random != nil {
		ms.add(InRandom, 0, p.checkRandom(loads))
	}
	ms.add(InChecks, 0, p.promises().Check())
	return ms.err()
}

func (p Plan) checkTopology() error {
	// Check the topology as written, with defaults, and then with the spare nodes that the steps add (p.Layout).
	top := p.Topology.OrDefault()
	if err := top.Check(); err != nil {
		return err
	}
	if err := p.Layout().Check(); err != nil {
		return err
	}
	for _, c := range top.Clusters {
		if len(c.Members()) == 0 {
			return fmt.Errorf("%s has only spare nodes", cmp.Or(c.Name, "the cluster"))
		}
	}
	for _, c := range p.configs() {
		if err := checkConfined(c.Settings); err != nil {
			return err
		}
	}
	kind := cmp.Or(p.ServerKind(), cluster.NATSServer)
	if least := kind.Server().MinNodes(); len(top.Members()) < least {
		return fmt.Errorf("%s needs %d nodes or more", kind, least)
	}
	if len(p.Settings) > 0 && kind.Server().HasControlAPI() { // true for membershipd
		return fmt.Errorf("%s does not take the settings of nats-server: remove them", kind)
	}
	if err := checkConfined(p.Settings); err != nil {
		return err
	}
	return launch.Supports(kind, top)
}

// checkConfined rejects settings that could make a server reach addresses or paths outside the test. Only a
// hand-written plan can have them, because [natsconf.Read] removes them.
func checkConfined(settings cluster.Settings) error {
	allowed, others := natsconf.Confine(settings)
	// The harness creates these links itself from the topology, so reject them even where Confine allows them.
	for _, link := range []string{"gateway", "leafnodes"} {
		if allowed[link] != nil {
			others = append(others, link)
		}
	}
	if len(others) > 0 {
		return fmt.Errorf("the setting %s is unknown, or has addresses or paths that the test must choose itself: remove it",
			slices.Min(others))
	}
	return nil
}

// checkAccount returns an error if test clients cannot use the named account. "" is the default account.
func (p Plan) checkAccount(name string) error {
	added, _ := p.Settings["accounts"].(cluster.Settings)
	known := slices.AppendSeq([]string{p.account()}, maps.Keys(added))
	for _, c := range p.configs() {
		accounts, _ := c.Settings["accounts"].(cluster.Settings)
		known = slices.AppendSeq(known, maps.Keys(accounts))
		known = slices.AppendSeq(known, maps.Keys(c.Logins))
	}
	switch {
	case name == "" || slices.Contains(known, name):
		return nil
	case p.Config != nil && p.Config.Credentials != "":
		return fmt.Errorf("there are no credentials for the account %s: add them to cluster.accounts", name)
	}
	return unknownNameError("account", name, known)
}

// unknownNameError reports that name is not among known, with a suggestion if possible. For example: `there is no
// stream ORDER; did you mean "ORDERS"?`.
func unknownNameError(what, name string, known []string) error {
	known = distinct(known)
	for _, other := range known { // Similar expects lower-case candidates
		if len(spelling.Similar(name, []string{strings.ToLower(other)})) > 0 {
			return fmt.Errorf("there is no %s %s; did you mean %q?", what, name, other)
		}
	}
	if len(known) == 0 {
		return fmt.Errorf("there is no %s %s, and no other %[1]s is defined", what, name)
	}
	return fmt.Errorf("there is no %s %s; use %s", what, name, strings.Join(known, ", "))
}

// checkObject validates p.Objects[i]. objects are all streams and consumers that will exist.
func (p Plan) checkObject(i int, objects []planner.Object) error {
	o := p.Objects[i]
	top := p.Layout()
	site, ok := top.Site(o.Cluster)
	_, size := jetStreamHome(top, o.Cluster) // the number of nodes that can hold its replicas
	switch {
	case (o.StreamConfig == nil) == (o.ConsumerConfig == nil):
		return errors.New("an object needs either a stream configuration or a consumer configuration")
	case o.Cluster != "" && !ok:
		var names []string
		for _, c := range top.Clusters {
			names = append(names, c.Name)
		}
		return unknownNameError("cluster", o.Cluster, names)
	case o.Cluster != "" && !site.HasJetStream():
		return fmt.Errorf("%s has no JetStream: give the leaf a domain", o.Cluster)
	case o.Replicas > maxReplicas:
		return fmt.Errorf("%s has %d replicas, but nats-server allows at most %d", o.Stream, o.Replicas, maxReplicas)
	case o.Replicas > size:
		return fmt.Errorf("%s has %d replicas, but the cluster has only %d nodes: change 'size'", o.Stream, o.Replicas, size)
	case slices.ContainsFunc(p.Objects[:i], func(x workload.Object) bool { return p.identity(x) == p.identity(o) }):
		return fmt.Errorf("%s is defined twice", objectPath(o))
	}
	if err := p.checkAccount(o.Account); err != nil {
		return err
	}
	if o.ConsumerConfig != nil {
		return checkStream(faults.Target{Stream: o.Stream, Account: o.Account}, objects)
	}
	return nil
}

// An objectID identifies a stream or consumer. Two objects with the same ID cannot both exist.
type objectID struct {
	account string
	domain  string // the JetStream domain; "" except on a leaf
	path    string // see objectPath
}

// identity returns the ID of o.
func (p Plan) identity(o workload.Object) objectID {
	domain, _ := jetStreamHome(p.Layout(), o.Cluster)
	return objectID{account: cmp.Or(o.Account, p.account()), domain: domain, path: objectPath(o)}
}

// objectPath returns "STREAM" for a stream, and "STREAM/consumer" for a consumer.
func objectPath(o workload.Object) string {
	if o.ConsumerConfig != nil {
		return o.Stream + "/" + load.ConsumerName(o)
	}
	return o.Stream
}

// checkStream returns an error if the stream that t names is not among objects.
func checkStream(t faults.Target, objects []planner.Object) error {
	if len(matchingStreams(t, objects)) > 0 {
		return nil
	}
	var names []string
	for _, o := range objects {
		if o.Stream == t.Stream && o.Consumer == "" {
			return fmt.Errorf("the stream %s is in another account or domain: it is %v", t.Stream, o.Target)
		}
		if o.Consumer == "" {
			names = append(names, o.Stream)
		}
	}
	return unknownNameError("stream", t.Stream, names)
}

func (p Plan) checkRandom(loads load.Set) error {
	if p.Random.For <= 0 {
		return errors.New("random faults need a duration in 'for', such as 2m")
	}
	for _, verb := range p.Random.verbs() {
		if err := p.checkRequired(engine.StepSpec{Verb: verb}); err != nil {
			return err
		}
	}
	return p.randomSpace(p.ServerKind(), loads).Check()
}

// CheckBackend returns [Mistakes] if the named backend, such as local processes or the simulation, cannot run the
// plan's steps or sustain its rates. have holds the backend's capabilities, and advise returns the advice to print for
// a step that needs the given capabilities.
func (p Plan) CheckBackend(backend string, have cluster.Capabilities, advise func([]cluster.Capability) string) error {
	var ms Mistakes
	for i, s := range p.possibleSteps() {
		part := InSteps
		// possibleSteps lists the verbs of the random faults after the plan's own steps.
		if p.Script == nil && i >= len(p.Steps) {
			part = InRandom
		}
		// Missing returns the reason why the backend lacks a capability, or "".
		if why := have.Missing(neededCapabilities(s)...); why != "" {
			advice := advise(neededCapabilities(s))
			// If new IP addresses are the obstacle, the step can be told to keep the old ones.
			if have.Missing(cluster.CapAddresses) == why {
				advice += ", or set 'keep_address: true'"
			}
			ms.add(part, i, fmt.Errorf("the backend %s cannot run %s: %s; %s", backend, s.Verb, why, advice))
		}
	}
	if len(ms) == 0 && (reports.Environment{Backend: backend}).Simulated() {
		return p.CheckSimulatedRates()
	}
	return ms.err()
}
