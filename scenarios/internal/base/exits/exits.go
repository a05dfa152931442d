// Package exits turns the exits of a node, and what its processes said last, into events of a
// history. [check.Exits] judges them. It also finds the reports of the race detector in a log.
package exits

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	maxFrames = 5
	maxSaid   = 500 // bytes
)

// Events returns an event for each exit of n, and one that says that these are all. The history began
// at start. There are none if n is not [cluster.Watched].
func Events(ctx context.Context, n cluster.Node, start time.Time) ([]history.Event, error) {
	return Explained(ctx, n, start, func(history.Exit, cluster.Exit) string { return "" })
}

// Explained is [Events] for a node on a real machine. explain returns the [history.Exit.Machine] of each exit.
func Explained(ctx context.Context, n cluster.Node, start time.Time,
	explain func(history.Exit, cluster.Exit) string) ([]history.Event, error) {
	w, ok := n.(cluster.Watched)
	if !ok {
		return nil, nil
	}
	exits, err := w.Exits(ctx)
	if err != nil {
		return nil, err
	}
	var log []byte
	if len(exits) > 0 {
		if log, err = cluster.ReadLog(ctx, n); err != nil {
			return nil, fmt.Errorf("read the log of %s: %w", n.ID(), err)
		}
	}
	at := func(t time.Time) int64 { return max(1, int64(t.Sub(start))) } // a prepared cluster is older
	var events []history.Event
	var from int64
	for _, e := range exits {
		to := max(from, min(e.LogEnd, int64(len(log))))
		x := lastWords(log[from:to])
		x.Node, x.At, x.Code, x.Killed, x.Stops = string(n.ID()), at(e.At), e.Code, e.Killed, e.Stops
		if e.Stops > 0 {
			x.StopAt = at(e.StopAt)
		}
		x.Machine = explain(x, e)
		events, from = append(events, x.Event()), to
	}
	return append(events, history.Event{At: at(time.Now()), Kind: "node", Name: history.NodeWatched,
		Nodes: []string{string(n.ID())}}), nil
}

// crashes begin the first line of a crash: those of Go, and a trap in the simulation.
var crashes = []string{"panic: ", "fatal error: ", "runtime/cgo: pthread_create failed", "SIGSEGV: ", "SIGBUS: ",
	"SIGILL: ", "SIGFPE: ", "SIGABRT: ", "SIGQUIT: ", "wasm error: "}

// Signs of a line with an error, in the logs of nats-server and of membershipd.
var (
	fatalPrefixes = []string{"membershipd: ", "nats-server"}
	errorLevels   = []string{"[ERR]", "level=ERROR", `"level":"ERROR"`}
	stamp         = regexp.MustCompile(`^(\[\d+\] )?[\d/]+ [\d:.]+ |^time=\S+ |"time":"[^"]*",`)
)

func hasPrefix(line []byte, prefixes []string) bool {
	for _, p := range prefixes {
		if bytes.HasPrefix(line, []byte(p)) {
			return true
		}
	}
	return false
}

func contains(line []byte, parts ...string) bool {
	for _, p := range parts {
		if bytes.Contains(line, []byte(p)) {
			return true
		}
	}
	return false
}

// lastWords finds the crash in the output of one process, or else the error that it ended with, or
// else its last error.
func lastWords(output []byte) history.Exit {
	var fatal, failure []byte
	rest := output
	for line := range bytes.Lines(output) {
		switch {
		case hasPrefix(line, crashes):
			return history.Exit{Said: quote(line), Panicked: true, Frames: frames(rest)}
		case hasPrefix(line, fatalPrefixes):
			fatal = rest // it may have several lines
		case contains(line, "[FTL]", "(recovered by wazero)"):
			fatal = line
		case contains(line, errorLevels...):
			failure = line
		}
		rest = rest[len(line):]
	}
	if fatal == nil {
		fatal = failure
	}
	return history.Exit{Said: quote(fatal)}
}

// quote is a text in one short line, without the time.
func quote(text []byte) string {
	s := strings.Join(strings.Fields(stamp.ReplaceAllString(string(text[:min(len(text), 2*maxSaid)]), "")), " ")
	if len(s) > maxSaid {
		s = s[:maxSaid] + "..."
	}
	return strings.ToValidUTF8(s, "?")
}

// frames returns the innermost calls of the first goroutine in a crash that has any outside of Go's
// runtime. A frame has two lines:
//
//	github.com/nats-io/nats-server/v2/server.(*raft).run(0xc000124000)
//		/src/server/raft.go:12 +0x1d
func frames(crash []byte) string {
	var found []string
	var call string
	for b := range bytes.Lines(crash) {
		line := strings.TrimRight(string(b), "\r\n")
		if len(found) == maxFrames || len(found) > 0 && line == "" {
			break
		}
		args := strings.LastIndexByte(call, '(')
		if strings.HasPrefix(line, "\t") && strings.Contains(line, ".go:") && args > 0 && strings.HasSuffix(call, ")") &&
			!ofRuntime.MatchString(call) {
			file, _, _ := strings.Cut(path.Base(line), " ")
			found = append(found, fmt.Sprintf("%s (%s)", path.Base(call[:args]), strings.TrimSpace(file)))
		}
		call = line
	}
	return strings.Join(found, "\n")
}

var ofRuntime = regexp.MustCompile(`^(panic\(|runtime[./]|internal/|sync[./])`)
