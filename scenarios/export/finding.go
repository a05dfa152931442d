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

// This file exports a plan with a script (a fixed list of requests and faults) as a standalone Go test. Each step
// becomes a call of a helper in the embedded *_test.go.txt files, which are written next to the test.
//
// The generated test reports a bug if a step does not get the answer that the script expects, if all answers are the
// same as in the failed run, or if the cluster stalls as it did in that run.
//
// A step was either written by a person in an experiment file, and then has a Line and may state the answer that it
// wants, or it was recorded from the failed run, with the answer that it got. The script's Audit steps are the reads
// with which the harness checked the cluster at the end.
//
// The export can be incomplete. The test must then neither report a bug that is not there, nor pass without having
// looked. So it never passes if anything is missing, and what a failure means depends on what is missing:
//
//	a step or configuration   an expected answer may depend on it, so a failure is not reported as a bug
//	only a caveat             for example a check that the test cannot make; a failure is still a bug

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

// ScriptTest is a plan with a script, to be written as a Go test that depends only on nats.go.
type ScriptTest struct {
	Defect    Defect
	Plan      plan.Plan
	Release   string // of nats-server
	Stalls    bool   // the failure is that the cluster does not converge, or that a node exits
	Consumers bool   // convergence also requires the consumers' replicas to agree

	// caveats are what the test lacks besides steps and configuration, such as the check of a claim.
	caveats []string
}

// Write writes the test into dir, which must not exist yet. It returns the parts of the plan that could not be
// exported.
//
// A test with missing parts never passes. If a step or a part of the configuration is missing, it does not report a
// bug either.
func (t ScriptTest) Write(dir string) (missing []string, err error) {
	topology := t.Plan.Layout()
	if err := t.Plan.Script.Check(topology); err != nil {
		return nil, err
	}
	w := &testWriter{ScriptTest: t, script: script{heals: map[string]string{}}}
	w.lay(topology) // emits each node's build, and sets spare nodes aside
	for _, what := range t.Plan.RedactedParts {
		w.lack(what)
	}
	w.translate()
	files, err := w.files(topology)
	if err != nil {
		return nil, err
	}
	return w.missing, writeAll(dir, files)
}

// files returns the contents of the test's directory, by file name.
func (w *testWriter) files(topology cluster.Topology) (map[string][]byte, error) {
	nodes := cluster.Site{Nodes: topology.Nodes()}.IDs()
	code, err := w.testSource(nodes)
	if err != nil {
		return nil, err
	}
	readme, err := w.readme()
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{"README.md": readme, "reproduce_test.go": code, "cluster_test.go": helpers,
		"clients_test.go": scriptHelpers, "ports_test.go": portHelpers, "connections_test.go": connectionHelpers,
		"subscriptions_test.go": subscriptionHelpers, "backups_test.go": backupHelpers,
		"wire_test.go": []byte(strings.Replace(steps.WireSource, "package script", "package reproduce", 1))}
	if err := addExpectSources(files); err != nil {
		return nil, err
	}
	if files["go.mod"], err = render("go.mod", w.ScriptTest); err != nil {
		return nil, err
	}
	for i, id := range nodes {
		if files[string(id)+".conf"], err = configFile(w.config(id, i, len(topology.Members()))); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// configFile encodes settings as a nats-server configuration file. The server reads JSON, except for the \u escapes
// that encoding/json writes by default for <, > and &.
func configFile(settings cluster.Settings) ([]byte, error) {
	var file bytes.Buffer
	encoder := json.NewEncoder(&file)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(settings); err != nil {
		return nil, fmt.Errorf("encode the server configuration: %w", err)
	}
	return file.Bytes(), nil
}

// testSource returns reproduce_test.go, whose test function consists of the lines emitted so far.
func (w *testWriter) testSource(nodes []cluster.NodeID) ([]byte, error) {
	violation := w.Defect.Observed + "\nExpected: " + w.Defect.Expected
	return format.Source(fmt.Appendf(nil, "package reproduce\n\nimport (\n\"testing\"\n\"time\"\n)\n\n"+
		"const violation = %q\n\nfunc Test(t *testing.T) {\nc := &clients{cluster: newCluster(t, %q, %s)}\n%s\n}\n",
		violation, w.Release, nodeLiterals(nodes), strings.Join(w.lines, "\n")))
}

// readme returns README.md: how to run the test, what must be added by hand, and the bug report.
func (w *testWriter) readme() ([]byte, error) {
	var readme bytes.Buffer
	_, _ = fmt.Fprintf(&readme, "```\n%s\n```\n\nThis installs the release of nats-server below, and starts it on this "+
		"machine. `NATS_SERVER=/path/to/nats-server`\ntests another build. A failure that begins with `BUG` is a "+
		"reproduction. One that begins with `another failure`, such as a step that could not be sent, shows "+
		"nothing.\n\n", "go test -mod=mod -v -count=5 -failfast .")
	if len(w.missingInputs) > 0 {
		readme.WriteString("**The test cannot report a bug until you add these parts by hand, and remove `c.omitted` and " +
			"`t.Skip` from\n`reproduce_test.go`:**\n\n")
		for _, what := range w.missingInputs {
			_, _ = fmt.Fprintf(&readme, "- %s\n", escapeMarkdown(what))
		}
		readme.WriteString("\n")
	}
	err := w.Defect.Write(&readme)
	return readme.Bytes(), err
}

// addExpectSources adds the script package's source files that compare actual with expected answers, as test files.
func addExpectSources(files map[string][]byte) error {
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

// config returns the nats-server configuration of node id, which is the i-th node. members is the cluster's initial
// size. Each account that the script uses gets one user, whose name and password are the account's name.
func (t ScriptTest) config(id cluster.NodeID, i, members int) cluster.Settings {
	const firstClientPort, firstRoutePort, firstMonitorPort = 14221, 16221, 18221
	type object = cluster.Settings
	address := func(base, i int) string { return fmt.Sprint("127.0.0.1:", base+i) }
	accounts := object{}
	for _, step := range append([]steps.Step{{}}, t.Plan.Script.Steps...) { // the zero step adds the default account
		name := cmp.Or(step.Account, cluster.DefaultAccount)
		accounts[name] = object{"users": []object{{"user": name, "password": name}}}
	}
	c := object{
		"server_name":  id,
		"listen":       address(firstClientPort, i),
		"http":         address(firstMonitorPort, i),
		"accounts":     accounts,
		"no_auth_user": cluster.DefaultAccount,
		"jetstream":    object{"sync_interval": cmp.Or(t.Plan.Sync, "always")},
	}
	c = cluster.Merged(c, object{"accounts": object{cluster.DefaultAccount: object{"jetstream": "enabled"}}})
	if node, _ := t.Plan.Layout().Node(id); len(node.Tags) > 0 {
		c["server_tags"] = node.Tags
	}
	if members > 1 {
		var routes []string
		for k := range members {
			routes = append(routes, "nats://"+address(firstRoutePort, k))
		}
		c["cluster"] = object{"name": "reproduce", "listen": address(firstRoutePort, i), "routes": routes}
	}
	return cluster.Merged(c, t.Plan.Settings)
}

// testWriter generates the body of the test function. The plan is untrusted input, so its text must always be quoted
// in the generated code.
type testWriter struct {
	ScriptTest
	// script collects the output:
	//   - add appends a line of code to lines. In that code, c is the generated test's clients and cluster.
	//   - lack appends to missing something that the test cannot reproduce.
	//   - heals holds the code that ends each active fault, by the fault's label.
	script

	missingInputs []string // the steps and configuration among script.missing, without the caveats
	faultCount    int      // number of faults emitted so far

	earlierSteps  []steps.Step // the steps before the current step
	justConverged bool         // the cluster has converged, and no step has placed a stream since
}

// translate emits the body of the test function.
func (w *testWriter) translate() {
	w.emitSteps()
	// Everything that is missing so far is a step or configuration. Setting c.omitted keeps the test from reporting a
	// bug.
	w.missingInputs = slices.Clone(w.missing)
	if len(w.missingInputs) > 0 {
		w.lines = slices.Insert(w.lines, 0, fmt.Sprintf("c.omitted = %q", strings.Join(w.missingInputs, "; ")))
	}
	for _, what := range w.caveats {
		w.lack(what)
	}
	w.emitAudit()
	w.emitFinalCheck()
	if len(w.missing) > 0 {
		w.add("t.Skip(%q)", "undecided: this test lacks "+strings.Join(w.missing, "; "))
	}
}

// emitSteps emits the script's steps, and waits for those that a person marked as asynchronous.
func (w *testWriter) emitSteps() {
	s := w.Plan.Script
	w.add("c.begin()")
	w.connect()
	w.justConverged = true
	for i, step := range s.Steps {
		if step.Line > 0 && (i == 0 || step.Line != s.Steps[i-1].Line) {
			w.add("// line %d", step.Line)
		}
		w.earlierSteps = s.Steps[:i]
		w.step(step)
	}
	if slices.ContainsFunc(s.Steps, func(step steps.Step) bool { return step.Async && step.IsHandwritten() }) {
		w.add("c.writtenInFlight.Wait()")
	}
}

// emitAudit emits the reads with which the harness checked the cluster after the last step.
func (w *testWriter) emitAudit() {
	w.add("")
	w.awaitConvergence()
	w.add("c.rest(time.Second)")
	for _, step := range w.Plan.Script.Audit {
		w.step(step)
	}
}

// emitFinalCheck emits the check that decides whether the test has reproduced the failure.
func (w *testWriter) emitFinalCheck() {
	s := w.Plan.Script
	hasWitness := slices.ContainsFunc(slices.Concat(s.Steps, s.Audit), func(step steps.Step) bool {
		return step.Witness && step.Do == steps.Request // the checker cited this request as evidence
	})
	switch {
	case w.Stalls:
		if w.Consumers {
			w.add("c.compareConsumers = true")
		}
		w.awaitConvergence()
	case hasWitness && !s.FailedInDelivery:
		w.add("c.judge(violation)") // reports a bug if all answers are the same as in the failed run
	case slices.ContainsFunc(s.Steps, steps.Step.HasWant): // the steps check their own answers
	default:
		w.lack("the check: the failure shows in no answer to a request")
	}
}

// connect emits code that opens the connections for the steps that a person wrote, as opposed to recorded steps.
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

// awaitConvergence emits a wait until all nodes are ready and all replicas agree, unless a fault is active.
func (w *testWriter) awaitConvergence() {
	w.justConverged = !w.faultActive()
	switch {
	case w.faultActive():
	case w.Stalls:
		// The bug is a stall, so a failure to converge reproduces it.
		w.add("c.recover(violation)")
	default:
		w.add(`c.recover("")`)
	}
}

func (w *testWriter) faultActive() bool { return len(w.heals) > 0 }

// step emits the code for one step.
func (w *testWriter) step(s steps.Step) {
	switch s.Do {
	case steps.Wait:
		if ms := time.Duration(s.For).Milliseconds(); ms > 0 {
			w.add("time.Sleep(%d * time.Millisecond)", ms)
		}
	case steps.Converge:
		// A script entry with a fault ends with an implicit Converge step, which is skipped while another fault is active.
		// An explicit one cannot succeed then, so c.spoil fails the test without reporting a bug.
		if s.IsHandwritten() && w.faultActive() && !s.SameEntry(w.earlierSteps[len(w.earlierSteps)-1]) {
			w.add("c.spoil(%q)", fmt.Sprintf("line %d: the cluster cannot converge while a fault is active; heal the "+
				"fault first", s.Line))
		}
		w.awaitConvergence()
	case steps.Intact: // nothing to check: plain nats-server never resyncs a replica
	case steps.Fault:
		w.inject(s)
	case steps.Heal:
		w.add("%s", w.heals[s.Fault.Label])
		delete(w.heals, s.Fault.Label)
	case steps.Subscribe:
		w.add("c.subscribe(request{%s})", commonFields(s)+formatField("queue: %q", s.Queue)+formatField("ack: %q", s.Ack))
	case steps.Received:
		w.add("c.expectReceived(request{%s})", commonFields(s)+w.subscribers(s)+expectationFields(s))
	case steps.Unsubscribe:
		w.add("c.unsubscribe(request{%s})", commonFields(s)+w.subscribers(s))
	case steps.Request, steps.Send:
		w.request(s)
	}
}

// subscribers returns the field that lists the clients whose subscriptions a step refers to.
func (w *testWriter) subscribers(s steps.Step) string {
	return fmt.Sprintf("subscribers: []client{%s}, ", clientLiterals(s.Subscribers(w.earlierSteps)...))
}

// inject emits the code for a fault, or notes the fault as missing. If the script has no step that heals the fault, it
// is healed immediately.
func (w *testWriter) inject(s steps.Step) {
	w.faultCount++
	w.justConverged = false
	f := s.Fault
	victims := fmt.Sprint("victims", w.faultCount)
	code, supported := faultCode[f.Verb] // format strings for the code that injects and heals the fault
	group := strings.TrimSuffix(f.Target.Stream+"/"+f.Target.Consumer, "/")
	switch role := f.Target.Role; {
	case f.Target.Account != "" && f.Target.Account != cluster.DefaultAccount: // the helpers know one account
		w.noteMissingFault(s)
		return
	case f.Verb == "step-down" && group != "" && len(f.Args) == 0:
		w.add("c.stepDown(%q, %d)", group, s.Line)
		w.awaitConvergence()
		return
	case supported && len(f.Target.Nodes) > 0:
		victims = nodeLiterals(f.Target.Nodes)
	case supported && role == faults.RoleAll:
		victims = "c.nodes..."
	case supported && (role == faults.RoleLeader || role == faults.RoleFollower):
		w.add("%s := c.%s(%q)", victims, role, group)
	default:
		w.noteMissingFault(s)
		return
	}
	if s.IsHandwritten() && f.Verb != "wipe" { // the victims of any other fault must be running
		w.add("c.checkVictims(%d, %q, %s)", s.Line, f.Verb, victims)
	}
	w.add(code.inject, victims)
	w.heals[f.Label] = strings.ReplaceAll(code.heal, "%s", victims)
	if !w.Plan.Script.HasHealStep(f.Label) {
		w.step(steps.Step{Do: steps.Heal, Fault: f})
		w.awaitConvergence()
	}
}

// noteMissingFault notes a fault that the generated test cannot inject.
func (w *testWriter) noteMissingFault(s steps.Step) {
	what := w.Plan.Script.Describe(s)
	if s.Line > 0 {
		what += fmt.Sprintf(" (line %d)", s.Line)
	}
	w.lack(what)
}

// request emits the code for a Request or Send step.
func (w *testWriter) request(s steps.Step) {
	// The request may make the meta leader choose nodes for a stream. In a cluster that has only just converged, wait
	// until it can.
	if w.justConverged && s.IsHandwritten() && s.PlacesStream() && len(w.Plan.Layout().Members()) > 1 {
		w.justConverged = false
		w.add("c.awaitPlacement(%s)", clientLiterals(s.Client))
	}
	switch call := s.Call(); call.API {
	case steps.Snapshot:
		w.add("c.snapshot(%q, request{%s})", call.Stream, transferFields(s)+formatField("data: %#q", s.Data))
		return
	case steps.Restore:
		w.add("c.restore(%q, request{%s})", call.Stream, transferFields(s))
		return
	case steps.Publish:
		s.Seq = 0 // it is the sequence that the publish got, but the generated test takes seq as a message to ack
	}
	// A recorded request without an answer got none in the failed run.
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
	w.add("c.do(request{%s})", commonFields(s)+formatField("seq: %d", s.Seq)+header+formatField("data: %#q", s.Data)+
		formatField("padding: %d", s.Padding)+formatField("reply: %q", s.Reply)+
		formatField("noReply: %t", s.Do == steps.Send)+
		formatField("async: %t", s.Async)+formatField("\ngot: %#q", s.Got)+
		formatField("witness: %t", s.Witness)+formatField("ack: %q", s.Ack)+
		formatField("stream: %q", stream)+expectationFields(s))
}

// commonFields returns the source code of the request fields that all client steps have.
func commonFields(s steps.Step) string {
	return formatField("line: %d", s.Line) + formatField("subject: %q", s.Subject) + formatField("node: %q", s.Node) +
		formatField("account: %q", s.Account) + formatField("optional: %t", s.Optional)
}

// transferFields returns the source code of the request fields for a backup or a restore. A recorded transfer always
// uses the default client, and is synchronous.
func transferFields(s steps.Step) string {
	if !s.IsHandwritten() {
		return formatField("subject: %q", s.Subject)
	}
	return commonFields(s) + formatField("async: %t", s.Async)
}

// expectationFields returns the source code of the request fields that describe the expected answer, or "".
func expectationFields(s steps.Step) string {
	if !s.HasWant() {
		return ""
	}
	code := formatField("reads: %t", s.IsReadOnly()) + formatField("gist: %q", s.Want)
	if s.Expect == nil {
		return code
	}
	var fields string
	for _, f := range s.Expect.Fields {
		fields += f.GoString() + ", "
	}
	return code + "\nwant: &Expectation{" + formatField("Fields: []Field{%s}", fields) +
		formatField("Error: %q", s.Expect.Error) + formatField("OfKey: %t", s.Expect.OfKey) +
		formatField("Within: %d * time.Millisecond", s.Expect.Within.Milliseconds()) + "}"
}

// formatField formats one field of a struct literal, with a trailing comma. It returns "" if value is zero.
func formatField[T comparable](format string, value T) string {
	if value == *new(T) {
		return ""
	}
	return fmt.Sprintf(format+", ", value)
}

// clientLiterals returns the clients as comma-separated Go literals.
func clientLiterals(clients ...steps.Client) string {
	var items []string
	for _, c := range clients {
		items = append(items, "client{"+formatField("node: %q", c.Node)+formatField("account: %q", c.Account)+"}")
	}
	return strings.Join(items, ", ")
}

// nodeLiterals returns the node IDs as comma-separated Go string literals.
func nodeLiterals(ids []cluster.NodeID) string {
	var quoted []string
	for _, id := range ids {
		quoted = append(quoted, strconv.Quote(string(id)))
	}
	return strings.Join(quoted, ", ")
}
