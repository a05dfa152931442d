package backup

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// twoAccounts configures account A with the user u, and account B with the user o.
const twoAccounts = `accounts {
	A {jetstream: enabled, users [{user: u, password: p}]}
	B {jetstream: enabled, users [{user: o, password: p}]}
}`

// limitedAccount configures an account with the given JetStream limits and the user u.
func limitedAccount(limits string) string {
	return fmt.Sprintf("accounts {A {jetstream {%s}, users [{user: u, password: p}]}}", limits)
}

// deniedAPI configures the user u, who may not send the given JetStream API request.
func deniedAPI(api string) string {
	return fmt.Sprintf(`authorization {users [{user: u, password: p, permissions {publish {deny: "$JS.API.%s"}}}]}`, api)
}

// startTwoNodes starts a cluster with twoAccounts, and returns a connection of the user u to each node. Every such
// cluster has the same cluster name and server names.
func startTwoNodes(t *testing.T) (first, second plainServer) {
	var nodes []plainServer
	for _, o := range servertest.Cluster(t, 2, twoAccounts) {
		nodes = append(nodes, plainServer{t: t, srv: servertest.Start(t, o)}.login("u"))
	}
	servertest.RetryUntil(t, "both nodes take replicas", func(ctx context.Context) bool {
		_, err := nodes[0].CreateStream(ctx, jetstream.StreamConfig{Name: "READY", Replicas: 2})
		return err == nil
	})
	sure(0, deleteProbe(t.Context(), nodes[0].c, "READY"))
	nodes[0].awaitStreams()
	return nodes[0], nodes[1]
}

// awaitStreams waits until the account has exactly the named streams. A cluster's list can lag behind a response.
func (s plainServer) awaitStreams(names ...string) {
	s.t.Helper()
	listed := func() bool { return slices.Equal(s.names(), names) }
	servertest.WaitUntil(s.t, fmt.Sprint("the streams are ", names), listed)
}

// interruptMove runs a move up to and including the named step, as if it were then killed.
func interruptMove(t *testing.T, m Move, lastStep string) {
	r := m.newRun()
	r.dir = t.TempDir()
	sure(0, r.plan(t.Context()))
	steps := []transferStep{r.fence, r.read, r.write, r.commit, r.openAtTarget}
	last := slices.Index([]string{"fence", "read", "write", "commit", "open"}, lastStep)
	sure(0, eachTransfer(t.Context(), r.toCopy, steps[:last+1]...))
}

// checkSameAccountRefused checks that every form of a move from one connection to the other is refused, and that it
// neither changes a stream nor leaves a probe behind. It returns the text of the last refusal.
func checkSameAccountRefused(t *testing.T, from, to plainServer, skip ...string) (refusal string) {
	t.Helper()
	ctx, names := t.Context(), from.names()
	type contents struct {
		config   string
		messages []entry
	}
	read := func() (streams []contents) {
		for _, name := range names {
			config := sure(getStreamWithRetry(t.Context(), from.c, name)).RawConfig
			streams = append(streams, contents{string(config), from.messages(name)})
		}
		return streams
	}
	before := read()
	for _, form := range []string{"plain", "dry run", "replace", "undo"} {
		m := Move{From: from.c, To: to.c, Skip: skip, DryRun: form == "dry run", Replace: form == "replace"}
		var err error
		if form == "undo" {
			_, err = m.Undo(ctx)
		} else {
			_, err = m.Run(ctx)
		}
		if !errors.Is(err, errSameAccount) || strings.Contains(err.Error(), "delete") {
			t.Fatalf("%s: got %v, want only a refusal of the same account", form, err)
		}
		from.awaitStreams(names...)
		if !reflect.DeepEqual(read(), before) {
			t.Fatalf("%s: a stream has changed", form)
		}
		refusal = err.Error()
	}
	return refusal
}

// checkMoves checks that stream S moves, also after the runs that need a probe to tell the two ends apart.
func checkMoves(t *testing.T, from, to plainServer) {
	t.Helper()
	ctx, m := t.Context(), Move{From: from.c, To: to.c}
	if _, err := m.Run(ctx); err != nil {
		t.Fatalf("without streams: %v", err)
	}
	sure(from.CreateStream(ctx, jetstream.StreamConfig{Name: "S"}))
	sure(from.Publish(ctx, "S", nil))
	from.awaitStreams("S")
	sure(to.CreateStream(ctx, jetstream.StreamConfig{Name: "S"}))
	if _, err := m.Run(ctx); err == nil || !strings.Contains(err.Error(), "has a stream of this name") {
		t.Fatalf("with the stream's name in use at the target: %v", err)
	}
	sure(0, to.DeleteStream(ctx, "S"))
	to.awaitStreams()
	if _, err := m.Run(ctx); err != nil || len(to.messages("S")) != 1 {
		t.Fatalf("the stream has not moved: %v", err)
	}
	to.awaitStreams("S")
}

func TestMoveToSameServer(t *testing.T) {
	t.Parallel()
	a := startPlain(t, "")
	checkSameAccountRefused(t, a, a.login("u"))
	sure(a.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}))
	a.work("S")
	checkSameAccountRefused(t, a, a.login("u"))
	checkSameAccountRefused(t, a, a.login("u"), "S")
}

// TestMoveToSameServerKeepsFences covers the streams that a valid move has fenced, at either of its ends.
func TestMoveToSameServerKeepsFences(t *testing.T) {
	t.Parallel()
	for _, lastStep := range []string{"write", "commit", "open"} {
		t.Run(lastStep, func(t *testing.T) {
			t.Parallel()
			a, b := startPlain(t, "", jetstream.StreamConfig{Name: "S"}), startPlain(t, "")
			a.work("S")
			interruptMove(t, Move{From: a.c, To: b.c}, lastStep)
			checkSameAccountRefused(t, a, a.login("u"))
			checkSameAccountRefused(t, b, b.login("u"))
		})
	}
}

func TestMoveToSameAccountWithLimits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		config     string
		takesProbe bool
	}{
		"max_bytes required": {config: limitedAccount("max_bytes_required: true"), takesProbe: true},
		"stream limit":       {config: limitedAccount("max_streams: 1")},
		"storage reserved":   {config: limitedAccount("max_file: 100000")},
		"may not delete":     {config: deniedAPI("STREAM.DELETE.*")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := startPlain(t, c.config, jetstream.StreamConfig{Name: "S", MaxBytes: 100000})
			for _, skip := range [][]string{nil, {"S"}} {
				refusal := checkSameAccountRefused(t, a, a.login("u"), skip...)
				if usedCreationTime := strings.Contains(refusal, "creation time"); usedCreationTime == c.takesProbe {
					t.Errorf("skipping %v: %s", skip, refusal)
				}
			}
		})
	}
}

func TestMoveWithinCluster(t *testing.T) {
	t.Parallel()
	first, second := startTwoNodes(t)
	checkSameAccountRefused(t, first, second)
	sure(first.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}))
	sure(first.Publish(t.Context(), "S", nil))
	first.awaitStreams("S")
	checkSameAccountRefused(t, first, second)
}

func TestMoveBetweenAccounts(t *testing.T) {
	t.Parallel()
	t.Run("one server", func(t *testing.T) {
		t.Parallel()
		a := startPlain(t, twoAccounts)
		checkMoves(t, a, a.login("o"))
	})
	t.Run("one cluster", func(t *testing.T) {
		t.Parallel()
		first, second := startTwoNodes(t)
		checkMoves(t, first, second.login("o"))
	})
}

func TestMoveBetweenClustersWithEqualNames(t *testing.T) {
	t.Parallel()
	a, _ := startTwoNodes(t)
	b, _ := startTwoNodes(t)
	checkMoves(t, a, b)
}

// TestMoveToFullTarget continues a move whose copy has used up the target's stream limit.
func TestMoveToFullTarget(t *testing.T) {
	t.Parallel()
	for _, undo := range []bool{false, true} {
		t.Run(fmt.Sprint("undo ", undo), func(t *testing.T) {
			t.Parallel()
			// T exists at both ends, so an undo that selects it tries to create a probe.
			ctx, other := t.Context(), jetstream.StreamConfig{Name: "T"}
			a := startPlain(t, "", jetstream.StreamConfig{Name: "S"}, other)
			b := startPlain(t, limitedAccount("max_streams: 2"), other)
			a.work("S")
			m := Move{From: a.c, To: b.c, Skip: []string{"T"}}
			interruptMove(t, m, "commit")
			sure(Move{From: a.c, To: b.c, Skip: []string{"S", "T"}}.Run(ctx))
			if undo {
				sure(Move{From: a.c, To: b.c}.Undo(ctx))
			} else {
				sure(m.Run(ctx))
			}
			if a.serves("S") != undo || b.serves("S") == undo {
				t.Error("the stream does not serve at the right end alone")
			}
		})
	}
}

func TestMoveInterruptedDuringAccountProbe(t *testing.T) {
	t.Parallel()
	a, b := startPlain(t, ""), startPlain(t, "")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := (Move{From: a.c, To: b.c}).newRun().checkDistinct(ctx, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the interrupt", err)
	}
	if names := b.names(); len(names) > 0 {
		t.Errorf("the target has %v", names)
	}
}

// TestMoveAdviceOnUndo checks that an error recommends --undo only where it has the promised effect.
func TestMoveAdviceOnUndo(t *testing.T) {
	t.Parallel()
	ctx, a := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "S"})
	b, c := startPlain(t, ""), startPlain(t, "")
	checkAdvice := func(m Move, want string) {
		t.Helper()
		if _, err := m.Run(ctx); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
	aToB := Move{From: a.c, To: b.c}
	interruptMove(t, aToB, "write")
	checkAdvice(Move{From: b.c, To: a.c}, "add --undo to that command")
	if sure(aToB.Undo(ctx)); !a.serves("S") {
		t.Fatal("the unfinished move was not undone")
	}

	sure(aToB.Run(ctx))
	sure(Move{From: b.c, To: c.c}.Run(ctx))
	checkAdvice(aToB, "move it from the cluster that serves it now")
	if _, err := aToB.Undo(ctx); err == nil {
		t.Fatal("a stream that has moved on was reopened")
	}

	sure(0, b.DeleteStream(ctx, "S"))
	checkAdvice(aToB, "--undo --force reopens")
	if _, err := aToB.Undo(ctx); !errors.Is(err, errNotAtTarget) || a.serves("S") {
		t.Fatalf("an undo at a target without the stream: %v", err)
	}
	if sure(Move{From: a.c}.Undo(ctx)); !a.serves("S") {
		t.Error("the source was not reopened")
	}
}
