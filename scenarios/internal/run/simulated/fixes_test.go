package simulated_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A variant of testdata/till is a list of words: habits of the program, and after a "+" settings of its experiment.
type variant string

// remedy is one alternative of a fix. The mistaken variant gets that advice, and the mended one follows it.
type remedy struct {
	mistaken variant
	mended   variant
	words    string // of the fix; "..." stands for some more within a sentence
}

const (
	correct variant = ""
	// unplayed is a mistake that takes a Compose project, or a server's restart at one exact moment.
	unplayed variant = "-"
)

var remedies = []remedy{
	// Connections and exits.
	{"few-reconnects", correct, "Let the client reconnect for ever...Python"},
	{"few-reconnects", "few-reconnects exit-on-close", "exit with an error when the connection closes...again"},
	{"one-server +three-nodes", "+three-nodes", "Give the client all addresses...advertises"},
	{"few-reconnects exit-on-close +never", "+never", "Do not exit when the connection is lost...meanwhile"},
	{"few-reconnects exit-on-close +never", "few-reconnects exit-on-close +always", "give it the policy...always'"},
	{"exit-on-publish +never", "+never", "Do not exit when a publish...Nats-Msg-Id"},
	{"exit-on-publish +never", "exit-on-publish +always", "give it the policy...always'"},
	{"exit-on-publish +always", "exit-on-publish +always", "Keep the restart policy...runs"},
	{"ends-often +no-faults", "ends-often +no-faults +failures", "If a restart is intended, raise checks.app_failures"},
	{"fixed-url +short-start", correct, "Connect to the servers in NATS_URL"},
	{"slow-start +short-start", "slow-start", "If the application starts slowly, raise checks.app_start"},
	{"bad-claim", "claim", `Print each claim as one line of JSON: {"claim": "...", "ok": true}`},

	// Publishes.
	{"own-orders no-retry +undriven", "own-orders +undriven", "Wait for the ack...one. Retry it...comes"},
	{"own-orders no-retry +undriven", "no-retry", "If the application passes the error on...that caller"},
	{unplayed, "no-retry", "Only 'drive' can tell...answers"},
	{"outbox remove-first no-clerk", "no-clerk", "An accepted request must also outlive a crash...after the ack"},
	{"outbox remove-first no-clerk", "outbox no-clerk", "keep it in an outbox until the ack"},
	{"answer-first +only-kill", "+only-kill", "Answer a request only after...its message"},
	{"core-publish", correct, "Publish through the JetStream API...lost"},
	{"own-orders no-timeout no-clerk +undriven +never", "own-orders no-clerk +undriven +never",
		"Give each publish a timeout...Nats-Msg-Id"},

	// Duplicates.
	{"no-id", correct, "Give each message a Nats-Msg-Id...retry"},
	{"new-id", correct, "Make the Nats-Msg-Id once...retries it"},
	{"+short-window", correct, "Make the stream's duplicate_window longer...take"},
	{"counter-id", correct, "Make the Nats-Msg-Id unique...counter"},
	{"random-bill-id +follows", "+follows", "Derive the Nats-Msg-Id of the result...number"},
	{"random-bill-id dated-bills", "dated-bills +follows", "To have it checked...both have"},
	{unplayed, "rows no-id +verify", "A server that restarts forgets...messages. Let consumers recognise...seen"},

	// Readers.
	{"give-up", correct, "Treat errors of Fetch...retry"},
	{"ephemeral", "ephemeral create-again", "recreate the consumer if it is gone"},
	{"rows own-connections", "rows own-connections subscribe-again", "Subscribe again...yourself"},
	{"push +stop", "push bind +stop", "Create the durable consumer first...created"},
	{"rows subscriber slow", "rows subscriber slow concurrent", "Move slow work out of the message handler"},
	{"rows subscriber slow", "rows subscriber slow +instances", "add instances to a queue group"},
	{"rows subscriber slow", "slow", "use a pull consumer"},
	{"slow", "slow concurrent", "Work on several messages at once"},
	{"slow", "slow +instances", "or add instances."},
	{"very-slow concurrent", "very-slow concurrent in-progress", "Call InProgress...hold"},
	{"very-slow concurrent", "very-slow concurrent long-ack-wait", "raise AckWait"},
	{"slow big-batch", "slow", "If messages wait for each other, fetch fewer at once"},

	// Effects.
	{"ack-first +follows", "+follows", "Acknowledge a message only after the stream...result"},
	{"recreate +follows +published", "+follows +published", "Read the stream with a durable consumer that has...starts"},
	{"rows", "rows +verify", "If the work writes to a database...print them"},
	{"rows blind-insert +verify", "rows +verify", "Make the write idempotent...NOTHING"},
	{"rows ack-first +verify", "rows +verify", "Acknowledge a message only after its work is committed"},
	{"rows answer-first +verify", "rows +verify", "Accept a request only after...acknowledged it"},
	{"rows ephemeral create-again +verify +published", "rows +verify +published", "Read the stream with a durable...away"},
}

func (r remedy) pattern() *regexp.Regexp {
	return regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(r.words), `\.\.\.`, `(?:\.\.\.|[^.]*?)`))
}

const conductDir = "../../../../reports/internal/conduct/"

// TestEachFixHasAnExample lets no advice in that TestEachFixTurnsItsExampleGreen does not try.
func TestEachFixHasAnExample(t *testing.T) {
	fixes := slices.Concat(declared(t, conductDir+"fixes.go", "fix"),
		declared(t, "../../../../reports/diagnosis.go", "appAdvice"))
	rest := strings.Join(fixes, "\n")
	for _, r := range remedies {
		if !slices.ContainsFunc(fixes, r.pattern().MatchString) {
			t.Errorf("no fix says %q, which leads from %q to %q", r.words, r.mistaken, r.mended)
		}
		rest = r.pattern().ReplaceAllString(rest, "")
	}
	onlyJoins := regexp.MustCompile(`^(?i:\W|and|or)*$`)
	for line := range strings.Lines(rest) {
		if !onlyJoins.MatchString(line) {
			t.Errorf("add a remedy for %q", line)
		}
	}
}

func TestFixesStandInOneFile(t *testing.T) {
	paths, _ := filepath.Glob(conductDir + "*.go") // the pattern is valid
	for _, path := range paths {
		for n := range ast.Preorder(parseFile(t, path)) {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				continue
			}
			method, ok := call.Fun.(*ast.SelectorExpr)
			if ok && slices.Contains([]string{"newFailure", "newWarning"}, method.Sel.Name) && literal(call.Args[2]) != "" {
				t.Errorf("%s: move %q to fixes.go", path, literal(call.Args[2]))
			}
		}
	}
}

func parseFile(t *testing.T, path string) *ast.File {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// declared returns the texts of the constants and maps whose names have a prefix.
func declared(t *testing.T, path, prefix string) (texts []string) {
	t.Helper()
	for n := range ast.Preorder(parseFile(t, path)) {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || !strings.HasPrefix(spec.Names[0].Name, prefix) {
			continue
		}
		texts = append(texts, literal(spec.Values[0]))
		for part := range ast.Preorder(spec) {
			if entry, ok := part.(*ast.KeyValueExpr); ok {
				texts = append(texts, literal(entry.Value))
			}
		}
	}
	return texts
}

// literal is the text of a string, or of a sum of strings.
func literal(x ast.Expr) (text string) {
	switch x := x.(type) {
	case *ast.BasicLit:
		text, _ = strconv.Unquote(x.Value) // a number has none
	case *ast.BinaryExpr:
		text = literal(x.X) + literal(x.Y)
	}
	return text
}
