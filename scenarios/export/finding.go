package export

import (
	"bytes"
	"cmp"
	_ "embed" // for the files of a test
	"encoding/json"
	"fmt"
	"go/format"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/plan"
	steps "github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/cluster"
)

var (
	//go:embed script_test.go.txt
	scriptHelpers []byte
	//go:embed connections_test.go.txt
	connectionHelpers []byte
	//go:embed subscriptions_test.go.txt
	subscriptionHelpers []byte
	//go:embed backups_test.go.txt
	backupHelpers []byte
)

// A ScriptTest is a finding whose plan has a script, as a Go test that needs only nats.go.
type ScriptTest struct {
	Defect    Defect
	Plan      plan.Plan
	Release   string // of nats-server
	Stalls    bool   // the failure is that the cluster does not converge, or that a node ends
	Consumers bool   // to converge, the replicas of consumers must agree too

	// caveats are what the test lacks besides steps and configuration, such as the check of a claim. A caveat keeps
	// the test from passing, but a failure still shows a bug.
	caveats []string
}

// Write writes the test into a new folder. It returns what the test lacks. Such a test never passes. If it lacks a
// step or a part of the configuration, it reports no bug either, because a wanted answer may depend on what is missing.
func (t ScriptTest) Write(dir string) (missing []string, err error) {
	top := t.Plan.Layout()
	if err := t.Plan.Script.Check(top); err != nil {
		return nil, err
	}
	w := &testWriter{ScriptTest: t, script: script{heals: map[string]string{}}}
	w.lay(top)
	for _, what := range t.Plan.RedactedParts {
		w.lack(what)
	}
	w.translate()
	var readme bytes.Buffer
	_, _ = fmt.Fprintf(&readme, "```\n%s\n```\n\nThis installs the release of nats-server below, and starts it on this "+
		"machine. `NATS_SERVER=/path/to/nats-server`\ntests another build. A failure that begins with `BUG` is a "+
		"reproduction. One that begins with `another failure`, such as a step that could not be sent, shows "+
		"nothing.\n\n", "go test -mod=mod -v -count=5 -failfast .")
	if len(w.omitted) > 0 {
		readme.WriteString("**The test cannot report a bug until you add these parts by hand, and remove `c.omitted` and " +
			"`t.Skip` from\n`reproduce_test.go`:**\n\n")
		for _, what := range w.omitted {
			_, _ = fmt.Fprintf(&readme, "- %s\n", markdown(what))
		}
		readme.WriteString("\n")
	}
	nodes := cluster.Site{Nodes: top.Nodes()}.IDs()
	code, err := format.Source(fmt.Appendf(nil, "package reproduce\n\nimport (\n\"testing\"\n\"time\"\n)\n\n"+
		"const violation = %q\n\nfunc Test(t *testing.T) {\nc := &clients{cluster: newCluster(t, %q, %s)}\n%s\n}\n",
		t.Defect.Observed+"\nExpected: "+t.Defect.Expected, t.Release, literals(nodes), strings.Join(w.lines, "\n")))
	if err := cmp.Or(err, t.Defect.Write(&readme)); err != nil {
		return nil, err
	}
	all := map[string][]byte{"README.md": readme.Bytes(), "reproduce_test.go": code, "cluster_test.go": helpers,
		"clients_test.go": scriptHelpers, "ports_test.go": portHelpers, "connections_test.go": connectionHelpers,
		"subscriptions_test.go": subscriptionHelpers, "backups_test.go": backupHelpers,
		"wire_test.go": []byte(strings.Replace(steps.WireSource, "package script", "package reproduce", 1))}
	if err := addExpecting(all); err != nil {
		return nil, err
	}
	if all["go.mod"], err = render("go.mod", t); err != nil {
		return nil, err
	}
	for i, id := range nodes {
		if all[string(id)+".conf"], err = json.MarshalIndent(t.config(id, i, len(top.Members())), "", "  "); err != nil {
			return nil, err
		}
		all[string(id)+".conf"] = bytes.ReplaceAll(all[string(id)+".conf"], []byte(`\u003e`), []byte(">"))
	}
	return w.missing, writeAll(dir, all)
}

// addExpecting adds the source files that compare answers with what a script wants.
func addExpecting(files map[string][]byte) error {
	entries, err := steps.ExpectationSources.ReadDir(".")
	if err != nil {
		return err
	}
	for _, entry := range entries {
		source, err := steps.ExpectationSources.ReadFile(entry.Name())
		if err != nil {
			return err
		}
		name := strings.TrimSuffix(entry.Name(), ".go") + "_test.go"
		files[name] = bytes.Replace(source, []byte("package script"), []byte("package reproduce"), 1)
	}
	return nil
}

// config gives each account one user, whose name and password are the account's name.
func (t ScriptTest) config(id cluster.NodeID, i, members int) cluster.Settings {
	type s = cluster.Settings
	address := func(base, i int) string { return fmt.Sprint("127.0.0.1:", base+i) }
	accounts := s{}
	for _, step := range append([]steps.Step{{}}, t.Plan.Script.Steps...) {
		name := cmp.Or(step.Account, cluster.DefaultAccount)
		accounts[name] = s{"users": []s{{"user": name, "password": name}}}
	}
	c := s{"server_name": id, "listen": address(14221, i), "http": address(18221, i), "accounts": accounts,
		"no_auth_user": cluster.DefaultAccount, "jetstream": s{"sync_interval": cmp.Or(t.Plan.Sync, "always")}}
	c = cluster.Merged(c, s{"accounts": s{cluster.DefaultAccount: s{"jetstream": "enabled"}}})
	if node, _ := t.Plan.Layout().Node(id); len(node.Tags) > 0 {
		c["server_tags"] = node.Tags
	}
	if members > 1 {
		var routes []string
		for k := range members {
			routes = append(routes, "nats://"+address(16221, k))
		}
		c["cluster"] = s{"name": "reproduce", "listen": address(16221, i), "routes": routes}
	}
	return cluster.Merged(c, t.Plan.Settings)
}

// A testWriter makes the body of the test. All text of a finding goes into it quoted.
type testWriter struct {
	ScriptTest
	script

	omitted []string // the steps and configuration among script.missing
	faults  int      // written so far

	earlier       []steps.Step // the steps before the present step
	justConverged bool         // and no step has placed a stream since
}

func (w *testWriter) translate() {
	s := w.Plan.Script
	w.add("c.begin()")
	w.connect()
	w.justConverged = true
	for i, step := range s.Steps {
		if step.Line > 0 && (i == 0 || step.Line != s.Steps[i-1].Line) {
			w.add("// line %d", step.Line)
		}
		w.earlier = s.Steps[:i]
		w.step(step)
	}
	if slices.ContainsFunc(s.Steps, func(step steps.Step) bool { return step.Async && step.IsHandwritten() }) {
		w.add("c.writtenInFlight.Wait()")
	}
	w.omitted = slices.Clone(w.missing)
	if len(w.omitted) > 0 {
		w.lines = slices.Insert(w.lines, 0, fmt.Sprintf("c.omitted = %q", strings.Join(w.omitted, "; ")))
	}
	for _, what := range w.caveats {
		w.lack(what)
	}
	w.add("")
	w.recover()
	w.add("c.rest(time.Second)")
	for _, step := range s.Audit {
		w.step(step)
	}
	judged := slices.ContainsFunc(slices.Concat(s.Steps, s.Audit), func(step steps.Step) bool {
		return step.Witness && step.Do == steps.Request
	})
	switch {
	case w.Stalls:
		if w.Consumers {
			w.add("c.compareConsumers = true")
		}
		w.recover()
	case judged && !s.FailedInDelivery:
		w.add("c.judge(violation)")
	case slices.ContainsFunc(s.Steps, steps.Step.HasWant):
	default:
		w.lack("the check: the failure shows in no answer to a request")
	}
	if len(w.missing) > 0 {
		w.add("t.Skip(%q)", "undecided: this test lacks "+strings.Join(w.missing, "; "))
	}
}

// connect opens the connections of the written steps.
func (w *testWriter) connect() {
	var clients []steps.Client
	for _, s := range w.Plan.Script.Steps {
		if s.IsHandwritten() && !slices.Contains(clients, s.Client) {
			clients = append(clients, s.Client)
		}
	}
	if len(clients) > 0 {
		w.add("c.connectWritten(%s)", clientLiterals(clients...))
	}
	w.add("\n")
}

func (w *testWriter) recover() {
	w.justConverged = len(w.heals) == 0
	switch {
	case len(w.heals) > 0:
	case w.Stalls:
		w.add("c.recover(violation)")
	default:
		w.add(`c.recover("")`)
	}
}

func (w *testWriter) step(s steps.Step) {
	switch s.Do {
	case steps.Wait:
		if ms := time.Duration(s.For).Milliseconds(); ms > 0 {
			w.add("time.Sleep(%d * time.Millisecond)", ms)
		}
	case steps.Converge:
		// A fault's line also ends with a Converge step, which is meant to be skipped during other faults.
		if s.IsHandwritten() && len(w.heals) > 0 && !s.SameEntry(w.earlier[len(w.earlier)-1]) {
			w.add("c.spoil(%q)", fmt.Sprintf("line %d: the cluster cannot converge while a fault is active; heal the "+
				"fault first", s.Line))
		}
		w.recover()
	case steps.Intact: // plain nats-server heals nothing
	case steps.Fault:
		w.inject(s)
	case steps.Heal:
		w.add("%s", w.heals[s.Fault.Label])
		delete(w.heals, s.Fault.Label)
	case steps.Subscribe:
		w.add("c.subscribe(request{%s})", fieldsOf(s)+field("queue: %q", s.Queue)+field("ack: %q", s.Ack))
	case steps.Received:
		w.add("c.expectReceived(request{%s})", fieldsOf(s)+w.subscribers(s)+wantOf(s))
	case steps.Unsubscribe:
		w.add("c.unsubscribe(request{%s})", fieldsOf(s)+w.subscribers(s))
	case steps.Request, steps.Send:
		w.request(s)
	}
}

// subscribers returns the field that lists the clients whose subscriptions a step refers to.
func (w *testWriter) subscribers(s steps.Step) string {
	return fmt.Sprintf("subscribers: []client{%s}, ", clientLiterals(s.Subscribers(w.earlier)...))
}

func (w *testWriter) inject(s steps.Step) {
	w.faults++
	w.justConverged = false
	f, victims := s.Fault, fmt.Sprint("victims", w.faults)
	code, plain := signals[f.Verb]
	group := strings.TrimSuffix(f.Target.Stream+"/"+f.Target.Consumer, "/")
	switch role := f.Target.Role; {
	case f.Target.Account != "" && f.Target.Account != cluster.DefaultAccount: // the helpers know one account
		w.lackFault(s)
		return
	case f.Verb == "step-down" && group != "" && len(f.Args) == 0:
		w.add("c.stepDown(%q, %d)", group, s.Line)
		w.recover()
		return
	case plain && len(f.Target.Nodes) > 0:
		victims = literals(f.Target.Nodes)
	case plain && role == faults.RoleAll:
		victims = "c.nodes..."
	case plain && (role == faults.RoleLeader || role == faults.RoleFollower):
		w.add("%s := c.%s(%q)", victims, role, group)
	default:
		w.lackFault(s)
		return
	}
	if s.IsHandwritten() && f.Verb != "wipe" { // only a wipe needs no running daemon
		w.add("c.checkVictims(%d, %q, %s)", s.Line, f.Verb, victims)
	}
	w.add(code[0], victims)
	w.heals[f.Label] = strings.ReplaceAll(code[1], "%s", victims)
	if !w.Plan.Script.HasHealStep(f.Label) {
		w.step(steps.Step{Do: steps.Heal, Fault: f})
		w.recover()
	}
}

// lackFault leaves a fault that a plain test cannot inject to the reader.
func (w *testWriter) lackFault(s steps.Step) {
	what := w.Plan.Script.Describe(s)
	if s.Line > 0 {
		what += fmt.Sprintf(" (line %d)", s.Line)
	}
	w.lack(what)
}

func (w *testWriter) request(s steps.Step) {
	if w.justConverged && s.IsHandwritten() && s.PlacesStream() && len(w.Plan.Layout().Members()) > 1 {
		w.justConverged = false
		w.add("c.awaitPlacement(%s)", clientLiterals(s.Client))
	}
	switch call := s.Call(); call.API {
	case steps.Snapshot:
		w.add("c.snapshot(%q, request{%s})", call.Stream, transferOf(s)+field("data: %#q", s.Data))
		return
	case steps.Restore:
		w.add("c.restore(%q, request{%s})", call.Stream, transferOf(s))
		return
	case steps.Publish:
		s.Seq = 0
	}
	if s.Do == steps.Request && s.Line == 0 {
		s.Got = cmp.Or(s.Got, steps.NoAnswer)
	}
	var header, stream string
	if s.Expect != nil && s.Expect.Error == steps.AnyError {
		stream = w.Plan.Script.StreamFor(s)
	}
	if len(s.Header) > 0 {
		header = strings.ReplaceAll(fmt.Sprintf("header: %#v, ", s.Header), ":[]string{", ":{")
	}
	w.add("c.do(request{%s})", fieldsOf(s)+field("seq: %d", s.Seq)+header+field("data: %#q", s.Data)+
		field("padding: %d", s.Padding)+field("reply: %q", s.Reply)+field("noReply: %t", s.Do == steps.Send)+
		field("async: %t", s.Async)+field("\ngot: %#q", s.Got)+field("witness: %t", s.Witness)+field("ack: %q", s.Ack)+
		field("stream: %q", stream)+wantOf(s))
}

// fieldsOf returns the fields that every step of a client has.
func fieldsOf(s steps.Step) string {
	return field("line: %d", s.Line) + field("subject: %q", s.Subject) + field("node: %q", s.Node) +
		field("account: %q", s.Account) + field("optional: %t", s.Optional)
}

// transferOf returns the fields of a backup or a restore. The default client takes a recorded transfer, and the next
// step waits for it.
func transferOf(s steps.Step) string {
	if !s.IsHandwritten() {
		return field("subject: %q", s.Subject)
	}
	return fieldsOf(s) + field("async: %t", s.Async)
}

// wantOf returns the fields of a request that say what its author expects.
func wantOf(s steps.Step) string {
	if !s.HasWant() {
		return ""
	}
	code := field("reads: %t", s.IsReadOnly()) + field("gist: %q", s.Want)
	if s.Expect == nil {
		return code
	}
	var fields string
	for _, f := range s.Expect.Fields {
		fields += f.GoString() + ", "
	}
	return code + "\nwant: &Expectation{" + field("Fields: []Field{%s}", fields) + field("Error: %q", s.Expect.Error) +
		field("Within: %d * time.Millisecond", s.Expect.Within.Milliseconds()) + "}"
}

// field returns "" for a zero value.
func field[T comparable](format string, value T) string {
	if value == *new(T) {
		return ""
	}
	return fmt.Sprintf(format+", ", value)
}

func clientLiterals(clients ...steps.Client) string {
	var all []string
	for _, c := range clients {
		all = append(all, "client{"+field("node: %q", c.Node)+field("account: %q", c.Account)+"}")
	}
	return strings.Join(all, ", ")
}

func literals(ids []cluster.NodeID) string {
	var all []string
	for _, id := range ids {
		all = append(all, strconv.Quote(string(id)))
	}
	return strings.Join(all, ", ")
}
