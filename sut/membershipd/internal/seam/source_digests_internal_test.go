package seam

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"go/scanner"
	"go/token"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/mod/semver"
)

var record = flag.Bool("record", false, "write the digests of the embedded server, which makes it a tested one")

// getters only read or write a field. This package does that itself, and must take the same locks.
const getters = `(*Server).getJetStream (*Server).lookupRaftNode (*jetStream).streamAssignment
	(*jetStream).consumerAssignment (*consumer).config (*consumer).consumerAssignment (*consumer).raftNode
	(*stream).Store (*stream).clearMonitorRunning (*stream).config (*stream).flushAllPending (*stream).getCLFS
	(*stream).getConsumers (*stream).isCatchingUp (*stream).isMonitorRunning (*stream).raftNode (*stream).setCLFS
	(*stream).stateSnapshot (*stream).stateWithDetail (*stream).streamAssignment
	(*consumer).getWriteErr (*consumer).isMonitorRunning (*jetStream).getMetaWriteErr (*jetStream).isMetaRecovering
	(*stream).checkMsgId (*stream).getWriteErr (*stream).lookupConsumer isControlHdr`

// foreseen are the steps of a write that a GroupCommit, an Intake or an Ack must know beforehand, or takes itself.
const foreseen = `(*stream).internalLoop (*stream).processJetStreamMsgWithBatch (*consumer).processAck
	(*consumer).processAckMsgLocked (*fileStore).storeRawMsg (*fileStore).removeMsgFromBlock (*fileStore).checkLastBlock
	(*msgBlock).shouldCompactInline (*msgBlock).writeMsgRecordLocked (*msgBlock).flushPendingMsgsLocked
	(*consumerFileStore).writeState (*consumerFileStore).writeStateLocked (*consumerFileStore).encryptState
	(*consumerFileStore).Stop (*consumerFileStore).writeConsumerMeta`

// dropping are the functions that load a consumer leader's memory, drop pending messages from it, or write it back.
// consumer_withheld.go must know them all.
const dropping = `(*consumer).readStoredState (*consumer).checkAckFloor (*consumer).checkRedelivered
	(*consumer).writeStoreStateUnlocked`

// reliedOn returns the digests of the functions that this package calls, stands in for, or interrupts at a log line.
func reliedOn(t *testing.T) map[string]string {
	src, names := readServer(t), strings.Fields(getters+" "+foreseen+" "+dropping)
	links, err := os.ReadFile("links.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, link := range linkname.FindAllStringSubmatch(string(links), -1) {
		names = append(names, strings.TrimPrefix(link[2], natsServer+"."))
	}
	for _, functions := range callers {
		names = append(names, strings.Fields(functions)...)
	}
	all := map[string]string{}
	for _, name := range names {
		if code, ok := src.functions[name]; ok {
			all[name] = digest(code)
		}
	}
	return all
}

// digest ignores comments and line breaks. It takes tokens, because go/printer changes between releases of Go.
func digest(code []byte) string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(code)), code, nil, 0)
	var words []string
	for last := token.ILLEGAL; last != token.EOF; {
		_, next, literal := s.Scan()
		if (last == token.COMMA || last == token.SEMICOLON) && (next == token.RPAREN || next == token.RBRACE) {
			words = words[:len(words)-1]
		}
		if !next.IsLiteral() {
			literal = next.String()
		}
		words, last = append(words, literal), next
	}
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Join(words, " "))))
}

func TestDigestSeesOnlyCode(t *testing.T) {
	t.Parallel()
	for code, same := range map[string]bool{
		"func f() { // why\n\tg(\n1, /* two */\n\"a\",\n)\n\n}": true,
		`func f() { g(1, "b") }`:                                false,
		`func f() { go g(1, "a") }`:                             false,
	} {
		if got := digest([]byte(code)) == digest([]byte(`func f() { g(1, "a") }`)); got != same {
			t.Errorf("%q counts as the same: %v", code, got)
		}
	}
}

// A function can keep its signature and change its meaning, or its locks. Read those that this test names. Then
// record them with -args -record.
func TestServerDigests(t *testing.T) {
	t.Parallel()
	version, now := "v"+server.VERSION, reliedOn(t)
	if *record {
		var file []byte
		for _, name := range slices.Sorted(maps.Keys(now)) {
			file = fmt.Appendln(file, now[name], name)
		}
		if err := os.WriteFile("tested/"+version+".sum", file, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	earlier := slices.DeleteFunc(TestedVersions(), func(v string) bool { return semver.Compare(v, version) > 0 })
	if len(earlier) == 0 {
		t.Fatalf("%s is older than every tested release", version)
	}
	base := earlier[len(earlier)-1]
	file, err := os.ReadFile("tested/" + base + ".sum")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(file)) {
		was, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		if now[name] == "" {
			t.Errorf("%s of %s is gone, or no longer relied on", name, base)
		} else if now[name] != was {
			t.Errorf("%s differs from %s", name, base)
		}
		delete(now, name)
	}
	for _, name := range slices.Sorted(maps.Keys(now)) {
		t.Errorf("%s has no digest for %s", name, base)
	}
}
