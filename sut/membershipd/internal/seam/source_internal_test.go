package seam

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var serverDir = flag.String("server", "", "folder of another release's package server")

// A call is one of a method whose first argument is a constant string.
type call struct {
	function, method string
	args             []ast.Expr
}

// readServer returns the server's calls by their format, and all its string literals.
func readServer(t *testing.T) (calls map[string][]call, literals map[string]bool) {
	dir := *serverDir
	if dir == "" {
		out, err := exec.Command("go", "list", "-f", "{{.Dir}}", "github.com/nats-io/nats-server/v2/server").Output()
		if err != nil {
			t.Fatal(err)
		}
		dir = strings.TrimSpace(string(out))
	}
	calls, literals = map[string][]call{}, map[string]bool{}
	names, _ := filepath.Glob(filepath.Join(dir, "*.go"))
	for _, name := range slices.DeleteFunc(names, func(n string) bool { return strings.HasSuffix(n, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		function, constants := "", map[string]string{}
		value := func(e ast.Expr) string {
			if literal, ok := e.(*ast.BasicLit); ok {
				s, _ := strconv.Unquote(literal.Value)
				return s
			}
			return constants[types.ExprString(e)]
		}
		for node := range ast.Preorder(file) {
			switch n := node.(type) {
			case *ast.FuncDecl:
				function = n.Name.Name
			case *ast.BasicLit:
				literals[value(n)] = true
			case *ast.ValueSpec:
				if len(n.Values) == 1 {
					constants[n.Names[0].Name] = value(n.Values[0])
				}
			case *ast.CallExpr:
				if len(n.Args) > 0 {
					format := value(n.Args[0])
					calls[format] = append(calls[format], call{function, types.ExprString(n.Fun), n.Args[1:]})
				}
			}
		}
	}
	return calls, literals
}

// callers are the server's functions in which the daemon expects each event.
var callers = map[Kind]string{
	RoutesListen: "startRouteAcceptLoop", RoutesUnverified: "startRouteAcceptLoop",
	RouteChanges: "createRoute markConnAsClosed", RouteRefused: "processErr",
	StreamOpens: "EnableJetStream", StreamOpened: "EnableJetStream", StreamLeads: "processStreamLeaderChange",
	StreamFailed: "processClusterCreateStream", StreamAwaits: "waitOnConsumerAssignments",
	StreamLeaderless: "monitorStream", DiskFull: "monitorStream", StreamStarts: "monitorStream",
	RestoreBegins: "processStreamRestore", RestoreEnds: "processStreamRestore",
	RestoreFailed:  "monitorStream processClusterCreateStream",
	ConsumerStarts: "monitorConsumer", ConsumerLeads: "processConsumerLeaderChangeWithAssignment",
	ConsumerLeaves: "removeConsumer", ConsumerFailed: "processClusterCreateConsumer",
	ConsumerRetried: "requestConsumerAssignment", ConsumerOrphaned: "processConsumerAssignment",
	BadRecord: "indexCacheBuf", WriteFailed: "setWriteErr setWriteErrLocked",
}

// expressions are how the server's source spells each kind of argument.
var expressions = map[arg]string{
	argUnused:   `.*`,
	argAccount:  `(a|acc|o\.acc)\.Name|account|accName|.*\.(accName|serviceAccount)\(\)`,
	argStream:   `name|stream|streamName|mset\.name\(\)|.*Config\.Name|n?ca\.Stream`,
	argConsumer: `name|consumerName|n?ca\.Name`,
	argGroup:    `n\.Group\(\)`,
	argPath:     `mb\.mfn`,
	argRefusal:  `errStr`, argCause: `err`, argNoLeader: `err`, argNoSpace: `err`,
}

func (x text) isLoggedBy(c call) bool {
	method := map[logLevel]string{atDebug: "Debugf", atNotice: "Noticef", atWarn: "Warnf", atError: "Errorf"}[x.level]
	short := strings.ToLower(strings.TrimSuffix(method, "f"))
	method = map[source]string{ofServer: "s." + method, ofRoute: "c." + method, ofStore: "fs." + short,
		ofRaft: "n." + short}[x.source]
	return strings.HasSuffix("."+c.method, "."+method) && slices.Contains(strings.Fields(callers[x.kind]), c.function) &&
		slices.EqualFunc(x.args, c.args, func(a arg, e ast.Expr) bool {
			return regexp.MustCompile("^(" + expressions[a] + ")$").MatchString(types.ExprString(e))
		})
}

// A reworded or moved line would switch its guards off without a word.
func TestServerLogsEachText(t *testing.T) {
	t.Parallel()
	calls, literals := readServer(t)
	for _, x := range texts {
		if !slices.ContainsFunc(calls[x.format], x.isLoggedBy) {
			t.Errorf("%s does not log %q as expected; the server has %v", callers[x.kind], x.format, calls[x.format])
		}
	}
	for _, s := range []string{refusalText, noLeaderText, noSpaceText, "%w for stream '%s > %s'", "-ERR '%s'",
		"Filestore [%s] %s", "RAFT [%s - %s] %s", "%s - rid:%d", "%s - cid:%d", "%s - %q - %q", " \t\r\n\f.*>\\/"} {
		if !literals[s] {
			t.Errorf("the server has no string %q", s)
		}
	}
}
