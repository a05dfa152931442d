package seam

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// callers are the server's functions in which the daemon expects each event.
var callers = map[Kind]string{
	RoutesListen:          "(*Server).startRouteAcceptLoop",
	RoutesUnverified:      "(*Server).startRouteAcceptLoop",
	RouteChanges:          "(*Server).createRoute (*client).markConnAsClosed",
	RouteAuthFailed:       "(*client).processErr",
	RouteDialFailed:       "(*Server).connectToRoute",
	RouteClosedByPeer:     "(*client).flushOutbound",
	StreamOpening:         "(*Account).EnableJetStream",
	BatchResumes:          "(*Account).EnableJetStream",
	StreamOpened:          "(*Account).EnableJetStream",
	StreamLeads:           "(*jetStream).processStreamLeaderChange",
	StreamFailed:          "(*jetStream).processClusterCreateStream",
	StreamAwaitsConsumers: "(*stream).waitOnConsumerAssignments",
	StreamLeaderless:      "(*jetStream).monitorStream",
	DiskFull:              "(*jetStream).monitorStream",
	StreamStarts:          "(*jetStream).monitorStream",
	RestoreBegins:         "(*Server).processStreamRestore",
	RestoreEnds:           "(*Server).processStreamRestore",
	RestoreFailed:         "(*jetStream).monitorStream (*jetStream).processClusterCreateStream",
	ConsumerStarts:        "(*jetStream).monitorConsumer",
	ConsumerLeads:         "(*jetStream).processConsumerLeaderChangeWithAssignment",
	ConsumerRemoving:      "(*Server).removeConsumer",
	ConsumerFailed:        "(*jetStream).processClusterCreateConsumer",
	ConsumerRetried:       "(*jetStream).requestConsumerAssignment",
	ConsumerOrphaned:      "(*jetStream).processConsumerAssignment",
	OrphanSearch:          "(*jetStream).checkForOrphans",
	BadRecord:             "(*msgBlock).indexCacheBuf",
	WriteFailed:           "(*fileStore).setWriteErr (*raft).setWriteErrLocked",
}

// repeated are the events whose text these functions have more than once.
var repeated = map[Kind]int{RestoreFailed: 2}

// expressions are how the server's source spells each kind of argument.
var expressions = map[arg]string{
	argUnused:       `.*`,
	argAccount:      `(a|acc|o\.acc)\.Name|account|accName|.*\.(accName|serviceAccount)\(\)`,
	argStream:       `name|stream|streamName|mset\.name\(\)|.*Config\.Name|n?ca\.Stream`,
	argConsumer:     `name|consumerName|n?ca\.Name`,
	argGroup:        `n\.Group\(\)`,
	argPath:         `mb\.mfn`,
	argFirstAttempt: `attempts`,
	argClosed:       `err`,
	argRefusal:      `errStr`, argCause: `err`, argNoLeader: `err`, argNoSpace: `err`,
}

func (x logPattern) isLoggedBy(c call) bool {
	method := map[logLevel]string{atDebug: "Debugf", atNotice: "Noticef", atWarn: "Warnf", atError: "Errorf"}[x.level]
	short := strings.ToLower(strings.TrimSuffix(method, "f"))
	method = map[logSource]string{fromServer: "s." + method, fromRoute: "c." + method, fromStore: "fs." + short,
		fromRaft: "n." + short}[x.source]
	if x.kind == RouteClosedByPeer {
		method = "report" // c.Errorf for all but clients
	}
	return strings.HasSuffix("."+c.method, "."+method) && slices.Contains(strings.Fields(callers[x.kind]), c.function) &&
		slices.EqualFunc(x.args, c.args, func(a arg, e ast.Expr) bool {
			return regexp.MustCompile("^(" + expressions[a] + ")$").MatchString(types.ExprString(e))
		})
}

// A reworded or moved line would switch its guards off without a word.
func TestServerLogsEachText(t *testing.T) {
	t.Parallel()
	src := readServer(t)
	for _, x := range logPatterns {
		fitting := slices.DeleteFunc(slices.Clone(src.calls[x.format]), func(c call) bool { return !x.isLoggedBy(c) })
		if want := max(repeated[x.kind], 1); len(fitting) < want {
			t.Errorf("the event %s needs the log line %q in %s: found it %d of %d times with its level and arguments",
				nameOf(t, x.kind), x.format, callers[x.kind], len(fitting), want)
		}
	}
	for _, s := range []string{refusalText, noLeaderText, noSpaceText, "%w for stream '%s > %s'", "-ERR '%s'",
		"Filestore [%s] %s", "RAFT [%s - %s] %s", "%s - rid:%d", "%s - cid:%d", "%s - %q - %q", " \t\r\n\f.*>\\/"} {
		if !src.literals[s] {
			t.Errorf("the server has no string %q", s)
		}
	}
}

// nameOf finds a kind in the first constants of events.go.
func nameOf(t *testing.T, kind Kind) string {
	file, err := parser.ParseFile(token.NewFileSet(), "events.go", nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range file.Decls {
		if kinds, ok := d.(*ast.GenDecl); ok && kinds.Tok == token.CONST {
			return kinds.Specs[kind].(*ast.ValueSpec).Names[0].Name
		}
	}
	return ""
}
